//! `member`: add, remove, update, promote, list.

use super::guard::{self, Guard};
use super::key::{member_id, text};
use super::member_name;
use crate::connect::Session;
use crate::failure::{Failure, Outcome, exit};
use crate::go::quote;
use crate::print::{Format, Output};
use quorate_client::proto::etcdserverpb as pb;
use quorate_cluster::plan::{self, ConfirmedPlan, Operation, Plan, StepOutput};
use quorate_net::MemberUrl;
use quorate_observe::{ClusterSnapshot, MemberId};
use std::ffi::OsString;

/// Adds, changes, removes and lists the members of the cluster
#[derive(clap::Args, Debug)]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

impl Args {
    pub fn is_list(&self) -> bool {
        matches!(self.action, Action::List { .. })
    }
}

#[derive(clap::Subcommand, Debug)]
enum Action {
    /// Adds a member and prints the settings to start it with
    Add {
        /// Name of the new member
        #[arg(value_name = "NAME")]
        name: Vec<OsString>,
        /// Peer URLs of the new member, comma-separated
        #[arg(long, default_value = "", hide_default_value = true)]
        peer_urls: String,
        /// Add the member as a non-voting learner
        #[arg(long)]
        learner: bool,
        #[command(flatten)]
        guard: Guard,
    },
    /// Permanently removes a member
    Remove {
        /// Member ID in hexadecimal, as shown by `member list`. `quorate ctl` also takes the name
        #[arg(value_name = "MEMBER")]
        id: Vec<OsString>,
        #[command(flatten)]
        guard: Guard,
    },
    /// Replaces a member's peer URLs
    Update {
        /// Member ID in hexadecimal, as shown by `member list`. `quorate ctl` also takes the name
        #[arg(value_name = "MEMBER")]
        id: Vec<OsString>,
        /// The new peer URLs, comma-separated
        #[arg(long, default_value = "", hide_default_value = true)]
        peer_urls: String,
        #[command(flatten)]
        guard: Guard,
    },
    /// Lists the members
    List {
        #[arg(hide = true)]
        rest: Vec<OsString>,
        /// Linearizable (l), or serializable (s), which may return stale data
        #[arg(long, default_value = "l")]
        consistency: String,
    },
    /// Promotes a learner to a voting member
    Promote {
        /// Member ID in hexadecimal, as shown by `member list`. `quorate ctl` also takes the name
        #[arg(value_name = "MEMBER")]
        id: Vec<OsString>,
        #[command(flatten)]
        guard: Guard,
    },
}

pub async fn run(args: Args, session: &Session) -> Outcome {
    let cluster = session.client.cluster();
    match args.action {
        Action::Add { name, peer_urls, learner, guard } => {
            add(&name, &peer_urls, learner, guard, session).await
        }
        Action::Remove { id, guard } => {
            let id = only_member(&id, session).await?;
            if guard.is_enabled() {
                let plan = |cluster: &_| plan::member_remove(cluster, MemberId(id));
                // Compare the voters' data only before removing a voter that responds. Removing a
                // failed member is urgent, and its data cannot be compared.
                let is_responding_voter = |cluster: &ClusterSnapshot| {
                    let member = cluster.member(MemberId(id));
                    member.is_some_and(|member| !member.is_learner && member.state.is_reached())
                };
                let confirmed = guard.confirm_comparing(session, is_responding_voter, plan).await?;
                return apply(confirmed, id, session).await;
            }
            let response = cluster.member_remove(id).await?;
            print_change(id, StepOutput::Removed(response), session)
        }
        Action::Update { id, peer_urls, guard } => {
            let id = only_member(&id, session).await?;
            let urls = split_urls(&peer_urls)?;
            if guard.is_enabled() {
                let plan = plan_update(MemberId(id), urls, session).await?;
                let confirmed = guard.confirm_with_warnings(session, plan)?;
                return apply(confirmed, id, session).await;
            }
            let response = cluster.member_update(id, urls).await?;
            print_change(id, StepOutput::Updated(response), session)
        }
        Action::Promote { id, guard } => {
            let id = only_member(&id, session).await?;
            if guard.is_enabled() {
                let plan = |cluster: &_| plan::member_promote(cluster, MemberId(id));
                let confirmed = guard.confirm_comparing(session, |_| true, plan).await?;
                return apply(confirmed, id, session).await;
            }
            let response = cluster.member_promote(id).await?;
            print_change(id, StepOutput::Promoted(response), session)
        }
        Action::List { consistency, .. } => {
            let response = match consistency.as_str() {
                "l" => cluster.member_list().await?,
                "s" => cluster.member_list_local().await?,
                // etcdctl prints the default here, not the given value.
                _ => return Err(Failure::new(exit::BAD_FEATURE, "unknown consistency flag \"l\"")),
            };
            session.printer.print(&Output::MemberList(response))
        }
    }
}

async fn plan_update(member: MemberId, peer_urls: Vec<String>, session: &Session) -> Outcome<Plan> {
    let cluster = guard::inspect(session, |_| false).await?;
    let unresolved = plan::unresolved_peer_name(&cluster, member, &peer_urls).await;
    let mut update = plan::plan(&cluster, &Operation::UpdatePeerUrls { member, peer_urls });
    update.checks.extend(unresolved);
    Ok(update)
}

async fn only_member(arguments: &[OsString], session: &Session) -> Outcome<u64> {
    let [id] = arguments else { return Err(Failure::bad_args("member ID is not provided")) };
    if crate::has_etcds_name(session.program) {
        return member_id(&text(id));
    }
    member_name::resolve(&text(id), session).await
}

/// Splits a comma-separated list and checks each URL as etcd's client does, before anything is
/// sent.
fn split_urls(list: &str) -> Outcome<Vec<String>> {
    if list.is_empty() {
        return Err(Failure::bad_args("member peer urls not provided"));
    }
    quorate_input::split_list(list).map(|url| check_url(url).map(|()| url.to_owned())).collect()
}

fn check_url(url: &str) -> Outcome {
    let bad = |text: String| Err(Failure::new(exit::ERROR, text));
    let MemberUrl { scheme, address, path, .. } = MemberUrl::new(url);
    match scheme {
        Some("http" | "https") if !address.contains(':') => {
            bad(format!("URL address does not have the form \"host:port\": {url}"))
        }
        Some("http" | "https") if !path.is_empty() => {
            bad(format!("URL must not contain a path: {url}"))
        }
        Some("http" | "https" | "unix" | "unixs") => Ok(()),
        _ => bad(format!("URL scheme must be http, https, unix, or unixs: {url}")),
    }
}

async fn add(
    name: &[OsString],
    peer_urls: &str,
    learner: bool,
    guard: Guard,
    session: &Session,
) -> Outcome {
    let name = match name {
        [] => return Err(Failure::bad_args("member name not provided")),
        [name] => text(name),
        words => {
            let urls =
                words.iter().map(text).filter(|word| word.to_lowercase().starts_with("http"));
            let hints: String =
                urls.map(|url| format!(", did you mean --peer-urls={url}")).collect();
            return Err(Failure::bad_args(format!("too many arguments{hints}")));
        }
    };
    let urls = split_urls(peer_urls)?;
    if guard.is_enabled() {
        let plan = |cluster: &_| plan::member_add(cluster, &name, urls, learner);
        let confirmed = guard.confirm_comparing(session, |_| true, plan).await?;
        for output in guard::outputs(confirmed, session).await? {
            if let StepOutput::Added(response) = output {
                print_added(&name, peer_urls, response, session)?;
            }
        }
        return Ok(());
    }
    let cluster = session.client.cluster();
    let response = if learner {
        cluster.member_add_learner(urls).await?
    } else {
        cluster.member_add(urls).await?
    };
    print_added(&name, peer_urls, response, session)
}

fn print_added(
    name: &str,
    peer_urls: &str,
    response: pb::MemberAddResponse,
    session: &Session,
) -> Outcome {
    let settings = start_settings(name, peer_urls, &response);
    session.printer.print(&Output::MemberAdd(response))?;
    if session.printer.format == Format::Simple {
        session.ui().print("");
        session.ui().write(settings);
    }
    Ok(())
}

/// Applies a plan that changes the member `id`, and prints the usual output.
async fn apply(confirmed: Option<ConfirmedPlan>, id: u64, session: &Session) -> Outcome {
    let outputs = guard::outputs(confirmed, session).await?;
    outputs.into_iter().try_for_each(|output| print_change(id, output, session))
}

fn print_change(id: u64, output: StepOutput, session: &Session) -> Outcome {
    let (verb, header, members) = match output {
        StepOutput::Removed(response) => ("removed from", response.header, response.members),
        StepOutput::Updated(response) => ("updated in", response.header, response.members),
        StepOutput::Promoted(response) => ("promoted in", response.header, response.members),
        _ => return Ok(()),
    };
    let response = pb::MemberListResponse { header, members };
    session.printer.print(&Output::MemberChange { id, verb, response })
}

/// The environment variables to start the new member with.
fn start_settings(name: &str, peer_urls: &str, response: &pb::MemberAddResponse) -> String {
    let id = response.member.as_ref().map(|member| member.id);
    let mut pairs = Vec::new();
    for member in &response.members {
        let member_name = if Some(member.id) == id { name } else { &member.name };
        pairs.extend(member.peer_ur_ls.iter().map(|url| format!("{member_name}={url}")));
    }
    let cluster = pairs.join(",");
    format!(
        "ETCD_NAME={}\nETCD_INITIAL_CLUSTER={}\nETCD_INITIAL_ADVERTISE_PEER_URLS={}\n\
         ETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
        quote(name.as_bytes()),
        quote(cluster.as_bytes()),
        quote(peer_urls.as_bytes()),
    )
}
