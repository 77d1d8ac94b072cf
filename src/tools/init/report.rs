//! The text that `surus init` prints: the next steps, and the connection strings.
use std::path::Path;

use surus_pure::quoting::{CommandLine, shell_word};

use super::bundle::Bundle;
use super::hosts::{Host, servers};
use super::installation::{Installation, Step};
use super::output::CHANGE_FILE;

pub fn text(installation: &Installation, bundles: &[(Host, Bundle)], output: &Path) -> String {
    let step = |step: &Step| match step {
        Step::Text(text) => text.clone(),
        Step::ApplyChange(sentence, scope) => {
            // Another cluster refuses the command, instead of losing its pg_hba rules.
            let command = CommandLine::new("sudo surus ctl edit-config").operand(scope);
            let command = command.option("--apply", output.join(CHANGE_FILE).display());
            format!("{sentence}\n    {}", command.flags("--force"))
        }
    };
    let mut introduction = format!(
        "Wrote the configuration to {}. The files contain passwords; keep them private.",
        output.display()
    );
    if let Some(data_dir) = installation.shared["postgresql"]["data_dir"].as_str()
        && servers(&installation.members[installation.existing..]).next().is_some()
    {
        introduction += &format!("\nPostgreSQL's data directory will be {data_dir}.");
    }
    let mut paragraphs = vec![introduction];
    paragraphs.extend(installation.before.iter().map(step));
    paragraphs.push(install_commands(installation, bundles, output));
    paragraphs.extend(installation.after.iter().map(step));
    paragraphs.push(connection_strings(installation));
    if installation.members.len() < 3 {
        paragraphs.push(
            "Warning: automatic failover needs three members. Use three database hosts, or\n\
             two and a --witness."
                .into(),
        );
    }
    paragraphs.join("\n\n")
}

fn install_commands(of: &Installation, bundles: &[(Host, Bundle)], output: &Path) -> String {
    let command = |(host, _): &(Host, Bundle)| {
        let script = shell_word(&output.join(&host.name).join("install").to_string_lossy());
        let prefix = if script.starts_with('-') { "./" } else { "" };
        format!("    {prefix}{script} root@{}\n", host.address)
    };
    let (commands, ports) = (String::from_iter(bundles.iter().map(command)), of.ports);
    format!(
        "Install the files and start the services, over SSH:\n{commands}\
         Or copy each directory to its host, and run its `install` there with sudo.\n\
         The members must reach each other on TCP ports {}, {} and {}.",
        ports.postgresql, ports.rest, ports.raft
    )
}

fn connection_strings(installation: &Installation) -> String {
    let list = |hosts: Vec<&Host>| Vec::from_iter(hosts.iter().map(|it| &*it.address)).join(",");
    let members = list(servers(&installation.members).collect());
    let (proxies, ports) = (list(installation.proxies.iter().collect()), installation.ports);
    let writable = " target_session_attrs=read-write";
    let mut rows = vec![("Primary", &members, ports.postgresql, writable)];
    if proxies.is_empty() {
        rows.extend(ports.pooler.map(|port| ("Poolers", &members, port, "")));
    } else {
        rows.push(("Primary, through HAProxy", &proxies, 5000, writable));
        rows.push(("Replicas, through HAProxy", &proxies, 5001, ""));
        rows.extend(ports.pooler.map(|_| ("Poolers, through HAProxy", &proxies, 5002, "")));
    }
    let row = |(target, hosts, port, options): &(&str, &String, u16, &str)| {
        format!("\n  {target}:\n    host={hosts} port={port}{options} connect_timeout=2")
    };
    format!("Connection strings:{}", String::from_iter(rows.iter().map(row)))
}
