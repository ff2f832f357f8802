//! Finds this host's cluster: the server at the default endpoint if it responds, or else the installed member.

use std::time::Duration;

use quorate_advice::{Call, Hint};
use quorate_client::{Client, Config, Obstacle, Patience, diagnose};
use quorate_cluster::connection::{are_one_cluster, includes, with_detected_tls};
use quorate_host::installation::{
    DetectError, Detection, HELD_BY_RECOVERY, Installation, ProblemKind, UntrustedListener, detect,
    detect_with_ephemeral, foreign_listener, host_root, is_held_by_recovery, port_holder,
    untrusted_listener,
};

use super::flags::DEFAULT_ENDPOINT;

/// The default endpoint is on loopback, where a response takes milliseconds.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// What a command does with a cluster that it has detected. The cluster is the same for both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intent {
    /// It may store or change data, so it refuses an ordinary user's server that could pass for this host's member.
    Use,
    /// It only warns of that. Monitoring runs it every minute, so it also leaves no rejected connection in etcd's log.
    Watch,
}

/// What was detected. The default leaves a configuration as it is.
#[derive(Clone, Debug, Default)]
pub struct Target {
    /// The detected member, if it was chosen.
    pub member: Option<Installation>,
    /// Notes for the operator about the choice, one sentence each.
    pub notes: Vec<String>,
    /// The operator may have meant another cluster, so the notes are warnings.
    pub is_doubtful: bool,
    /// Nothing responds at the default endpoint, and this host has no member.
    pub(super) is_missing: bool,
    /// Set if the default endpoint was chosen although an ordinary user's process listens there.
    untrusted: Option<UntrustedListener>,
    /// The clusters that the operator may have meant instead of `untrusted`.
    alternatives: Vec<String>,
    /// Empty if the default endpoint was chosen.
    endpoints: Vec<String>,
    /// The detected members' separate URLs for metrics.
    pub(super) metrics_urls: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum TargetError {
    #[error("{0}")]
    Detect(DetectError),
    #[error("the member {0} has no client URL that is reachable from this host")]
    Unreachable(String),
    #[error("{listener}, and could be mistaken for {expected}")]
    Untrusted { listener: UntrustedListener, expected: String },
    #[error(
        "this host's member is {member}, but another process of the user {user} listens at {endpoint}"
    )]
    PortTaken { member: String, user: String, endpoint: String },
}

impl TargetError {
    /// What to do about it.
    pub fn hint(&self) -> Hint {
        let detect = Call::new(["ctl", "detect"]);
        match self {
            Self::Detect(error @ DetectError::Several(_)) => {
                Hint::from(error.hint()).then(". ").code(detect).then(" prints the flags for each")
            }
            Self::Detect(error) => error.hint().into(),
            Self::Unreachable(_) => "name the cluster with --endpoints".into(),
            Self::Untrusted { .. } => {
                Hint::from("stop that process, or name the cluster with --endpoints. ")
                    .code(detect)
                    .then(" prints the flags for this host's members")
            }
            Self::PortTaken { .. } => {
                "stop that process and start the member, or name the cluster with --endpoints. \
                 `ss --listening --tcp --processes` shows the process"
                    .into()
            }
        }
    }
}

/// How the default endpoint responded.
#[derive(Clone, Copy, PartialEq)]
enum ProbeResult {
    Works,
    /// It accepts connections and does not respond. It may be a member that is only overloaded.
    Hangs,
    Fails,
}

impl Target {
    /// The member on this host, whatever listens on the default endpoint.
    ///
    /// # Errors
    /// There is no single usable member, or another process has its port.
    pub(super) async fn local() -> Result<Target, TargetError> {
        let detection = detection().await;
        let is_warning = |kind| matches!(kind, ProblemKind::Warning | ProblemKind::Conflict);
        let warnings = detection.problems.iter().filter(|problem| is_warning(problem.kind));
        let warnings: Vec<_> = warnings.map(ToString::to_string).collect();
        Target::of_member(detection.single().map_err(TargetError::Detect)?, warnings)
    }

    fn of_member(member: Installation, warnings: Vec<String>) -> Result<Target, TargetError> {
        // The other URLs lead to the same member.
        let Some(endpoint) = member.endpoints.first().cloned() else {
            return Err(TargetError::Unreachable(member.to_string()));
        };
        if let Some(listener) = untrusted_listener(&endpoint, std::slice::from_ref(&member)) {
            let expected = format!("this host's member {member}");
            return Err(TargetError::Untrusted { listener, expected });
        }
        if let Some(user) = foreign_listener(&endpoint, &member) {
            return Err(TargetError::PortTaken { member: member.to_string(), user, endpoint });
        }
        let mut notes = vec![using(&member, &endpoint)];
        notes.extend(warnings);
        if member.pid.is_none() && is_held_by_recovery(&host_root()) {
            notes.push(HELD_BY_RECOVERY.to_owned());
        }
        Ok(Target {
            metrics_urls: member.metrics_urls.clone(),
            member: Some(member),
            notes,
            endpoints: vec![endpoint],
            ..Target::default()
        })
    }

    /// Chooses one of several members of a cluster, and prefers one that runs. A command that watches also gets the others'
    /// endpoints, because a container's advertised URL may not be reachable from its host.
    fn of_members(mut members: Vec<Installation>, intent: Intent) -> Result<Target, TargetError> {
        members.sort_by_key(|member| (member.endpoints.is_empty(), member.pid.is_none()));
        let first = members.remove(0);
        members.retain(|member| member.pid.is_some() || first.pid.is_none());
        let first = Target::of_member(first, Vec::new());
        if intent == Intent::Use {
            return first;
        }
        let mut others = members.into_iter().flat_map(|it| Target::of_member(it, Vec::new()));
        // A member whose port is taken must not hide the others.
        let mut target = first.or_else(|error| others.next().ok_or(error))?;
        for other in others {
            target.endpoints.extend(other.endpoints);
            target.metrics_urls.extend(other.metrics_urls);
        }
        target.notes[0] = format!("using this host's members at {}", target.endpoints.join(", "));
        Ok(target)
    }

    /// Chooses the default endpoint if a server listens there, or else this host's member. `config` has the default endpoint
    /// and the operator's other settings.
    ///
    /// If this host has no member, the default endpoint remains, and the command reports why that fails. Of several members of
    /// one cluster, it chooses one.
    ///
    /// # Errors
    /// The default endpoint fails, and this host has members of several clusters, or one that the user may not use.
    pub(super) async fn choose(config: &Config) -> Result<Target, TargetError> {
        let response = probe(config).await;
        let default = config.endpoints.join(",");
        let chosen = match response {
            ProbeResult::Fails => Target::local().await,
            ProbeResult::Works | ProbeResult::Hangs => Target::at_default(&default, response).await,
        };
        match chosen {
            Err(TargetError::Detect(DetectError::NotFound(problems))) => {
                let mut notes = vec![format!("no member was found on this host; trying {default}")];
                notes.extend(problems.iter().map(ToString::to_string));
                Ok(Target {
                    notes,
                    is_missing: response == ProbeResult::Fails,
                    ..Target::default()
                })
            }
            Err(TargetError::Detect(DetectError::Several(members)))
                if are_one_cluster(&members) =>
            {
                Target::of_members(members, Intent::Use)
            }
            chosen => chosen,
        }
    }

    /// Chooses the server that listens at the default endpoint. The only error is `NotFound`, if that server hangs and
    /// this host has no member.
    async fn at_default(default: &str, response: ProbeResult) -> Result<Target, TargetError> {
        if let Some(target) = Target::untrusted_default(default).await {
            return Ok(target);
        }
        if response == ProbeResult::Hangs {
            match Target::local().await {
                // The server is this host's member, which may need the detected TLS files.
                Ok(local) if includes(&local.endpoints, default) => return Ok(local),
                Err(error @ TargetError::Detect(DetectError::NotFound(_))) => return Err(error),
                // The server may only be overloaded, so do not switch to a member at another address.
                Ok(_) | Err(_) => {}
            }
        }
        Ok(Target::default())
    }

    /// Makes the same choice as [`Target::choose`], for a tool that monitoring starts every minute. It looks for this
    /// host's member first, because etcd logs a warning for each attempt without TLS on a port that needs it.
    ///
    /// # Errors
    /// As for [`Target::choose`].
    pub(super) async fn choose_quietly(config: &Config) -> Result<Target, TargetError> {
        if let Some(members) = members_to_watch().await
            && let Ok(target) = Target::of_members(members, Intent::Watch)
        {
            return Ok(target);
        }
        if config.tls.is_none()
            && let Ok(local) = Target::local().await
            && let Some(member) =
                local.member.as_ref().filter(|it| it.pid.is_some() && it.tls.is_some())
            && let Some(url) = member.endpoints.iter().find(|url| includes(&config.endpoints, url))
        {
            // Even if that port is plain, the other members need the TLS files.
            let notes = [using(member, url)]
                .into_iter()
                .chain(local.notes.iter().skip(1).cloned())
                .collect();
            return Ok(Target { endpoints: vec![url.clone()], notes, ..local });
        }
        Target::choose(config).await
    }

    /// The default endpoint with a warning, if an ordinary user listens there.
    async fn untrusted_default(default: &str) -> Option<Target> {
        // Detection is slow, so skip it if the listener's owner is trusted regardless of the installed members.
        untrusted_listener(default, &[])?;
        let members = detection().await.installations;
        let listener = untrusted_listener(default, &members)?;
        let alternatives =
            Vec::from_iter(members.iter().map(|member| format!("this host's member {member}")));
        let note = format!(
            "using the default endpoint, although {listener}. To choose the cluster, pass --endpoints"
        );
        Some(Target {
            notes: vec![note],
            is_doubtful: true,
            untrusted: Some(listener),
            alternatives,
            ..Target::default()
        })
    }

    /// For a tool that stores or changes data: an ordinary user must not be able to pass their server off as the cluster.
    ///
    /// # Errors
    /// An ordinary user listens at the default endpoint, and this host has a member.
    pub(super) fn require_trusted(self) -> Result<Target, TargetError> {
        match self.untrusted {
            Some(listener) if !self.alternatives.is_empty() => {
                Err(TargetError::Untrusted { listener, expected: self.alternatives.join(" or ") })
            }
            _ => Ok(self),
        }
    }

    /// Replaces the default endpoint in `config`, and adds the TLS files that the operator did not give.
    pub(super) fn apply(&self, mut config: Config) -> Config {
        if let Some(member) = &self.member {
            config.endpoints.clone_from(&self.endpoints);
            config.tls = with_detected_tls(config.tls, member);
        }
        config
    }
}

fn using(member: &Installation, endpoint: &str) -> String {
    format!("using this host's member {member} at {endpoint}")
}

/// The client URLs of each member on this host.
pub(super) async fn members_urls() -> Vec<Vec<String>> {
    detection().await.installations.iter().map(client_urls).collect()
}

pub(super) fn client_urls(member: &Installation) -> Vec<String> {
    [&member.endpoints[..], &member.advertised_client_urls].concat()
}

/// This host's members, if there are several of one cluster, or a stopped container that only a watching command looks for.
/// `None` if another server has the default endpoint.
async fn members_to_watch() -> Option<Vec<Installation>> {
    let members = tokio::task::spawn_blocking(detect_with_ephemeral).await.ok()?.installations;
    let is_ordinary =
        matches!(&members[..], [only] if only.pid.is_some() || only.has_data_on_host());
    if is_ordinary || !are_one_cluster(&members) {
        return None;
    }
    let has_default = members.iter().any(|member| includes(&client_urls(member), DEFAULT_ENDPOINT));
    if has_default || port_holder(DEFAULT_ENDPOINT).is_none() { Some(members) } else { None }
}

/// Detection may wait for a container runtime.
async fn detection() -> Detection {
    tokio::task::spawn_blocking(detect).await.unwrap_or_default()
}

async fn probe(config: &Config) -> ProbeResult {
    // Authentication needs a quorum, but a status request does not.
    let config = Config {
        credentials: None,
        dial_timeout: PROBE_TIMEOUT,
        request_timeout: Some(PROBE_TIMEOUT),
        patience: Patience::OneRound,
        ..config.clone()
    };
    // If the operator's TLS files are unusable, the tool's own connection reports that.
    let Ok(client) = Client::connect(config.clone()).await else { return ProbeResult::Works };
    // Even an etcd error shows that a server is listening.
    if client.maintenance().status().await.map_or_else(|error| error.etcd().is_some(), |_| true) {
        return ProbeResult::Works;
    }
    match diagnose(&config, &config.endpoints.join(","), PROBE_TIMEOUT).await {
        None => ProbeResult::Works,
        Some(Obstacle::NoAnswer | Obstacle::NoConnection) => ProbeResult::Hangs,
        Some(_) => ProbeResult::Fails,
    }
}
