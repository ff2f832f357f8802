//! Shows a survey: the verdict, and a line for each host and for the backups.

use quorate_advice::text::{printable, short_id};
use quorate_context::Ui;
use quorate_observe::member_address::ListedBy;
use quorate_recovery::decision::{Better, Decision};
use quorate_recovery::facts::{ClusterSurvey, Data, Host, Log, Presence, Serving};
use quorate_recovery::situation::Situation;

use crate::cli::print::time;

/// The verdict, and the hosts if there is more than one thing to say.
pub fn situation_text(ui: &Ui, situation: &Situation) -> String {
    let survey = &situation.survey;
    let mut text = ui.wrap("", &printable(verdict(situation).as_bytes()));
    let is_quiet = match &situation.decision {
        Decision::Serves(cluster) => {
            let n_serving = survey.hosts.iter().filter_map(Host::serving).count();
            n_serving == cluster.n_members || survey.hosts.len() == 1
        }
        _ => survey.hosts.len() == 1 && survey.backup.is_none(),
    };
    if !is_quiet {
        text += &format!("\n{}\n", hosts_text(ui, survey));
    } else if let Some(problem) = &survey.store_problem {
        text += &ui.wrap("", &format!("It was not compared with its backups: {problem}."));
    }
    text
}

pub fn hosts_text(ui: &Ui, survey: &ClusterSurvey) -> String {
    // A working cluster has left these behind. Those that a recovery has lost are missed until it is whole again.
    let is_former = |host: &Host| {
        let Some(cluster) = survey.hosts[0].serving() else { return false };
        let last_missed = if cluster.n_members < 3 { ListedBy::Recovery } else { ListedBy::Data };
        host.address.listed_by > last_missed && !host.is_up()
    };
    let hosts = survey.hosts.iter().filter(|host| !is_former(host));
    let mut rows = Vec::from_iter(hosts.map(|host| (label(survey, host), describe(survey, host))));
    if let Some(backup) = &survey.backup {
        let (at, n_keys, revision) = (time(backup.taken_at), backup.n_keys, backup.revision);
        rows.push(("backup".to_owned(), format!("{at}, {n_keys} keys; up to revision {revision}")));
    }
    rows.extend(survey.store_problem.clone().map(|problem| ("backup".to_owned(), problem)));
    let width = rows.iter().map(|(label, _)| label.chars().count()).max().unwrap_or(0);
    let line = |(label, state): &(String, String)| {
        ui.wrap(&printable(format!("  {label:width$}   ").as_bytes()), &printable(state.as_bytes()))
    };
    rows.iter().map(line).collect()
}

fn label(survey: &ClusterSurvey, host: &Host) -> String {
    let address = &host.address;
    let n_named = survey.hosts.iter().filter(|it| it.address.label() == address.label()).count();
    match address.label() {
        name if host.is_here => format!("{name} (this host)"),
        name if n_named > 1 => format!("{name} ({})", address.host()),
        name => name.to_owned(),
    }
}

fn describe(survey: &ClusterSurvey, host: &Host) -> String {
    let presence = match &host.presence {
        Presence::Serves(serving) => return describe_serving(survey, serving),
        Presence::Runs => "running without a quorum",
        Presence::Stopped if host.is_examined() || host.is_here => "stopped",
        Presence::Stopped if host.data.is_blank() => "host is up",
        Presence::Stopped => "host is up, etcd is stopped",
        Presence::Silent => return "no response".to_owned(),
        Presence::Unresolved => return "its name does not resolve here".to_owned(),
    };
    let data = match &host.data {
        Data::NotExamined => "not examined".to_owned(),
        Data::Unavailable(reason) => reason.clone(),
        Data::NotInstalled => "this member is not installed there".to_owned(),
        Data::Unprepared(reason) => format!("no data, and {reason}"),
        Data::Absent => "no data".to_owned(),
        Data::Damaged(_) => "its data is damaged".to_owned(),
        Data::Readable(Log { is_empty: true, .. }) => "its data is empty".to_owned(),
        Data::Readable(log) => {
            let problem = log.problem.as_ref().map(|it| format!(", but {it}")).unwrap_or_default();
            format!("data up to revision {}{problem}", log.reach())
        }
    };
    format!("{presence}; {data}")
}

fn describe_serving(survey: &ClusterSurvey, serving: &Serving) -> String {
    match serving.revision {
        None => "serves".to_owned(),
        Some(_) if survey.is_empty(serving) => {
            format!("serves cluster {}, which is empty", short_id(&serving.cluster_id))
        }
        Some(revision) => {
            format!("serves cluster {} at revision {revision}", short_id(&serving.cluster_id))
        }
    }
}

fn verdict(situation: &Situation) -> String {
    let survey = &situation.survey;
    match &situation.decision {
        Decision::Serves(cluster) | Decision::Rejoin { cluster, .. } => {
            with_quorum(situation, cluster)
        }
        Decision::Stale { cluster, better } => stale(situation, cluster, *better),
        _ => match survey.hosts.iter().find_map(Host::serving) {
            None => format!("{} is down.", cluster_name(survey)),
            Some(cluster) if !situation.rivals(cluster).is_empty() => {
                "Two clusters are running.".to_owned()
            }
            Some(cluster) => {
                format!(
                    "Cluster {} has a quorum, but not on every host.",
                    short_id(&cluster.cluster_id)
                )
            }
        },
    }
}

fn cluster_name(survey: &ClusterSurvey) -> String {
    let stored = survey.hosts.iter().filter_map(|host| Some(&host.log()?.cluster_id));
    let mut ids = stored.chain(survey.backup.iter().map(|backup| &backup.cluster_id));
    let id = ids.find(|id| u64::from_str_radix(id, 16).is_ok());
    id.map_or("The cluster".to_owned(), |id| format!("Cluster {}", short_id(&id)))
}

fn with_quorum(situation: &Situation, cluster: &Serving) -> String {
    let id = short_id(&cluster.cluster_id);
    let rivals = situation.rivals(cluster);
    if !rivals.is_empty() {
        return format!(
            "Two clusters are running. Cluster {id} at {} is current. The one on {} is obsolete, \
             and what clients write to it will be lost.",
            cluster.url,
            situation.names(&rivals)
        );
    }
    match situation.decision {
        Decision::Serves(_) if situation.survey.is_empty(cluster) => {
            format!("Cluster {id} has a quorum, but is empty: no key was ever written to it.")
        }
        Decision::Serves(_) if cluster.n_members == 1 => {
            format!("Cluster {id} has one member, which serves, and needs no recovery.")
        }
        Decision::Serves(_) => format!("Cluster {id} has a quorum, and needs no recovery."),
        _ => format!("Cluster {id} has a quorum at {}.", cluster.url),
    }
}

fn stale(situation: &Situation, cluster: &Serving, better: Better) -> String {
    let survey = &situation.survey;
    let id = short_id(&cluster.cluster_id);
    let holder = situation.holder(better);
    match survey.replacements.iter().find(|replacement| replacement.old == cluster.cluster_id) {
        Some(replacement) => format!(
            "Cluster {id} accepts writes, but a recovery has replaced it with cluster {}, which \
             does not serve. If that one only has to be started or reconnected, quit and do so.",
            short_id(&replacement.new)
        ),
        None if situation.survey.is_empty(cluster) => {
            format!("Cluster {id} has a quorum, but is empty, and {holder} has data.")
        }
        None => format!(
            "Cluster {id} has a quorum, but lacks data that {holder} has. It was probably started \
             without its data."
        ),
    }
}
