//! Runs the preflight check for a cluster that does not exist yet, for `bootstrap plan`.
use super::settings::with_scratch_server;
use crate::postgres::Server;
use crate::postgres::provision::needs::Needs;
use surus_pure::config::{Bootstrap, CommandOption, CreateMethod, Dynamic, Postgresql, effective};
use surus_pure::doctor::preflight::{Action, Obstacle, Report};
use surus_pure::postgres::guc::settings::parameter_text;
use surus_pure::postgres::state::Role;

/// The options of initdb whose value is a locale of the C library.
const LOCALE_OPTIONS: [&str; 7] = [
    "--locale",
    "--lc-collate",
    "--lc-ctype",
    "--lc-messages",
    "--lc-monetary",
    "--lc-numeric",
    "--lc-time",
];

/// Returns what would prevent this host from bootstrapping a cluster. This call blocks.
pub fn check_bootstrap(own: &Postgresql, bootstrap: &Bootstrap) -> Report {
    let found = with_scratch_server(own, async |it: &Server| Ok(check(it, own, bootstrap).await));
    let found = found.unwrap_or_else(|problem| vec![Obstacle::Unchecked(problem)]);
    Report::new(Action::Bootstrap, &found)
}

async fn check(server: &Server, own: &Postgresql, bootstrap: &Bootstrap) -> Vec<Obstacle> {
    let settings = effective(own, &Dynamic::from_value(Some(&bootstrap.dcs)));
    let mut needs = Needs::default();
    for (name, value) in &settings.in_role(Role::Primary).parameters {
        needs.settings.extend(parameter_text(name, value).map(|text| (name.to_lowercase(), text)));
    }
    let mut found = server.missing_software(&needs).await;
    if bootstrap.methods.iter().any(|method| matches!(method, CreateMethod::Initdb)) {
        let options = CommandOption::arguments(&bootstrap.initdb);
        for (option, locale) in options.iter().filter_map(|option| option.split_once('=')) {
            if LOCALE_OPTIONS.contains(&option) && server.lacks_locale(locale).await {
                let setting = format!("initdb {option}");
                found.push(Obstacle::SettingLocale { locale: locale.into(), setting });
            }
        }
        found.extend(server.obstacles_to_waldir(&options).await);
    }
    found.extend(server.obstacles_to_removal().await);
    found.extend(server.check_free_space(None, false).await.err().map(Obstacle::Space));
    found
}
