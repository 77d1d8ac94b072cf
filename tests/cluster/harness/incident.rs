//! Reads an incident as a colleague without access to the cluster does: only from a dump.
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;

use super::cluster::Cluster;
use super::node::Node;

pub struct Incident {
    file: PathBuf,
    /// The timeline in the text of `surus dump`, in `surus replay` and in `surus view`.
    timelines: [String; 3],
}

impl Incident {
    /// Dumps all members from node `k`.
    pub fn dump(cluster: &Cluster, k: usize) -> Incident {
        let (file, page) = (cluster.root().join("incident.json"), cluster.root().join("page.html"));
        let (code, json) = cluster.surus(&["dump", "--all", "-f", "json", "-c"], k);
        assert!(code == 0 && !json.contains("geheim"), "{json}");
        fs::write(&file, json).expect("write the dump");
        let text = cluster.surus(&["dump", "--all", "-c"], k).1;
        let text = text.split_once("\nTimeline\n").expect("a timeline").1.to_owned();
        let replay = run(Command::new(Node::program()).arg("replay").arg(&file));
        let replay = replay.split_once("Timeline\n").expect("a timeline").1.to_owned();
        run(Command::new(Node::program()).arg("view").arg(&file).arg("-o").arg(&page));
        let html = fs::read_to_string(page).expect("read the page");
        let data = html.split_once("id=\"data\">").and_then(|it| it.1.split_once("</script>"));
        let data: Value = data.expect("the data element").0.parse().expect("JSON");
        Incident { file, timelines: [text, replay, data["entries"].to_string()] }
    }

    /// Checks that every timeline has these texts in this order.
    #[track_caller]
    pub fn assert_shows(&self, texts: &[&str]) {
        for timeline in &self.timelines {
            let mut rest = timeline.as_str();
            for text in texts {
                let found = rest.split_once(text);
                rest = found.unwrap_or_else(|| panic!("`{text}` is missing:\n{timeline}")).1;
            }
        }
    }

    #[track_caller]
    pub fn assert_shows_once(&self, text: &str) {
        for timeline in &self.timelines {
            assert_eq!(timeline.matches(text).count(), 1, "`{text}` in:\n{timeline}");
        }
    }

    /// Returns the end of `surus replay`, which describes the members.
    pub fn members(&self) -> &str {
        self.timelines[1].split_once("\nMembers at the time of the dump\n").expect("the members").1
    }

    /// Returns the output of `surus ctl why` as one line.
    pub fn why(&self) -> String {
        let text =
            run(Command::new(Node::program()).args(["ctl", "why", "--dump"]).arg(&self.file));
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    }
}

fn run(command: &mut Command) -> String {
    let output = command.output().expect("surus runs");
    let [text, errors] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    assert!(output.status.success(), "{text}{errors}");
    text.into_owned()
}
