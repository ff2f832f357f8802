//! Whether a member lives, and how that is known: the state, the addresses tried, what the other members say.
//!
//! Only data and words; [`super::health`] decides. One rule is behind all of it: silence alone never makes a member dead.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::snapshot::span;
use super::{AlarmKind, MemberId};

/// What is known about one member's life.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
pub enum MemberState {
    /// No address is known, or the first round is not over.
    NotAsked,
    /// In the member list without a name: added, and never started.
    NeverStarted,
    /// Answers, has a leader, nothing is wrong with it.
    Well,
    /// Answers, but cannot do all of its work.
    Impaired {
        /// What is wrong.
        fault: Fault,
    },
    /// Answers, but not to us.
    RefusesUs {
        /// Why.
        refusal: Refusal,
        /// The error, a lower-case fragment.
        reason: String,
    },
    /// Stopped answering a moment ago; no other member was asked since. Says nothing yet.
    Silent {
        /// The time since the first failure.
        #[serde(rename = "seconds", with = "span")]
        since: Duration,
    },
    /// Its own address refuses the connection, and no other member hears it.
    Dead {
        /// The time since the first failure.
        #[serde(rename = "seconds", with = "span")]
        since: Duration,
    },
    /// It takes connections and answers nothing, and another member has lost it.
    Hung {
        /// The time since the first failure.
        #[serde(rename = "seconds", with = "span")]
        since: Duration,
    },
    /// No answer at all, and another member has lost it too: a machine that is off, gone or cut off.
    Lost {
        /// The time since the first failure.
        #[serde(rename = "seconds", with = "span")]
        since: Duration,
    },
    /// We cannot reach it. Another member hears it, or nobody can tell: nothing follows for the member.
    Unreachable {
        /// The time since the first failure.
        #[serde(rename = "seconds", with = "span")]
        since: Duration,
        /// Whether another member hears it.
        is_heard: bool,
    },
}

impl MemberState {
    /// The word shown. A member that is well shows its role instead.
    pub fn word(&self) -> &str {
        match self {
            Self::NotAsked => "not polled",
            Self::NeverStarted => "never started",
            Self::Well => "up",
            Self::Impaired { fault } => fault.word(),
            Self::RefusesUs { .. } => "no access",
            Self::Silent { .. } => "no response",
            Self::Dead { .. } => "dead",
            Self::Hung { .. } => "hung",
            Self::Lost { .. } => "lost",
            Self::Unreachable { .. } => "unreachable from here",
        }
    }

    /// Whether it answers this program, if only to refuse.
    pub fn is_reached(&self) -> bool {
        matches!(self, Self::Well | Self::Impaired { .. } | Self::RefusesUs { .. })
    }

    /// Whether its vote counts: it is reached, heard by another member, or was both until a moment ago.
    pub fn is_alive(&self) -> bool {
        self.is_reached()
            || matches!(self, Self::Silent { .. } | Self::Unreachable { is_heard: true, .. })
    }

    /// Whether it surely serves nobody. Only this may count against the quorum.
    pub fn is_gone(&self) -> bool {
        matches!(self, Self::Dead { .. } | Self::Hung { .. })
    }

    /// Whether it may be removed or replaced: it is seen to be gone, or lost by all who were asked.
    pub fn may_be_given_up(&self) -> bool {
        self.is_gone() || matches!(self, Self::Lost { .. } | Self::NeverStarted)
    }

    /// How long it has not answered.
    pub fn silence(&self) -> Option<Duration> {
        match self {
            Self::Silent { since }
            | Self::Dead { since }
            | Self::Hung { since }
            | Self::Lost { since }
            | Self::Unreachable { since, .. } => Some(*since),
            _ => None,
        }
    }
}

/// What is wrong with a member that answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "fault", rename_all = "snake_case")]
pub enum Fault {
    /// It knows no leader.
    NoLeader,
    /// It has set an alarm.
    Alarm {
        /// Which.
        alarm: AlarmKind,
    },
    /// Linearizable reads fail there.
    ReadsFail {
        /// The error, a lower-case fragment.
        reason: String,
    },
}

impl Fault {
    /// The word shown.
    pub fn word(&self) -> &str {
        match self {
            Self::NoLeader => "no leader",
            Self::Alarm { alarm } => alarm.word(),
            Self::ReadsFail { .. } => "reads fail",
        }
    }
}

/// Why a server that answers does not answer us.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Refusal {
    /// Its certificate has ended.
    CertificateExpired,
    /// Its certificate is signed by nobody we trust.
    CertificateUntrusted,
    /// Its certificate is for another name.
    CertificateName,
    /// Our certificate has ended.
    OurCertificateExpired,
    /// It wants a client certificate, and there is none or another authority's.
    OurCertificateRefused,
    /// It speaks TLS, and was asked without.
    SpeaksTls,
    /// It speaks no TLS, and was asked with it.
    SpeaksPlain,
    /// User or password are wrong.
    WrongPassword,
    /// Authentication is on, and no user was given.
    LoginNeeded,
    /// The user may not ask this.
    NotAllowed,
    /// It is the port where members talk to each other.
    PeerPort,
    /// Something else answers there.
    NotEtcd,
    /// It answers with an error that has no word here.
    Other,
}

impl Refusal {
    /// The `subject` of a finding in JSON output. Scripts match these values, so they must not change.
    pub(crate) fn subject(self) -> &'static str {
        match self {
            Self::CertificateExpired => "its certificate has expired",
            Self::CertificateUntrusted => "its certificate is not trusted",
            Self::CertificateName => "its certificate is for another name",
            Self::OurCertificateExpired => "our certificate has expired",
            Self::OurCertificateRefused => "our certificate is refused",
            Self::SpeaksTls => "speaks TLS",
            Self::SpeaksPlain => "speaks no TLS",
            Self::WrongPassword => "wrong user or password",
            Self::LoginNeeded => "login needed",
            Self::NotAllowed => "the user may not ask",
            Self::PeerPort => "peer port",
            Self::NotEtcd => "no etcd",
            Self::Other => "error",
        }
    }

/// A short description for display.
pub fn word(self) -> &'static str {
match self {
Self::CertificateExpired => "server certificate has expired",
Self::CertificateUntrusted => "server certificate is not trusted",
Self::CertificateName => "server certificate does not match the host name",
Self::OurCertificateExpired => "client certificate has expired",
Self::OurCertificateRefused => "client certificate is missing or rejected",
Self::SpeaksTls => "server requires TLS",
Self::SpeaksPlain => "server does not use TLS",
Self::WrongPassword => "wrong user or password",
Self::LoginNeeded => "authentication required",
Self::NotAllowed => "permission denied",
Self::PeerPort => "endpoint is a peer port",
Self::NotEtcd => "not an etcd server",
Self::Other => "server error",
}
}

    /// What mends it, a sentence.
    pub fn advice(self) -> &'static str {
        match self {
            Self::CertificateExpired => {
                "Renew the server certificate. Until then, --insecure-skip-tls-verify skips the check."
            }
            Self::CertificateUntrusted => {
                "Pass the CA that signed it with --cacert. If the CA was rotated, use the new file."
            }
            Self::CertificateName => "Use an endpoint whose host name is listed in the certificate.",
            Self::OurCertificateExpired => "Renew the client certificate passed with --cert.",
            Self::OurCertificateRefused => {
                "Pass a client certificate signed by the cluster's CA with --cert and --key."
            }
            Self::SpeaksTls => {
                "Use https:// in the endpoint, and pass the CA with --cacert."
            }
            Self::SpeaksPlain => "Use http:// in the endpoint.",
            Self::WrongPassword => "Check --user and the password.",
            Self::LoginNeeded => {
                "Authentication is enabled. Pass --user with a password, or a client certificate."
            }
            Self::NotAllowed => "Pass a --user whose roles allow this request. The root user has all permissions.",
            Self::PeerPort => "Use the client port (usually 2379) instead of the peer port (usually 2380).",
            Self::NotEtcd => "Check --endpoints: another program is listening on that port.",
            Self::Other => "Check the member's log.",
        }
    }
}

/// One address of a member and how it answered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    /// As an endpoint.
    pub url: String,
    /// Where we have it from.
    pub origin: Origin,
    /// What happened when it was asked last.
    pub contact: Contact,
}

/// Where an address comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// Given by the operator: may be a tunnel or a load balancer.
    Given,
    /// The member tells it to clients.
    Advertised,
    /// The host that the other members use, with the port for clients.
    PeerHost,
}

/// How an address answered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "contact", rename_all = "snake_case")]
pub enum Contact {
    /// Not asked yet.
    NotAsked,
    /// The member answers there.
    Answers,
    /// It does not, or not to us.
    Fails {
        /// What kind of failure.
        failure: Failure,
        /// The error, a lower-case fragment.
        reason: String,
        /// The time since the first failure in a row.
        #[serde(rename = "seconds", with = "span")]
        since: Duration,
    },
}

/// Kinds of failure, from which different things follow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Failure {
    /// The machine answers: nobody listens on this port.
    ConnectionRefused,
    /// The connection is taken, and then nothing comes.
    NoAnswer,
    /// No connection: no route, no such name, or silence.
    NoConnection,
    /// A server answers, but not to us.
    Refused(Refusal),
}

/// What one member says about another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerReport {
    /// Who says it.
    pub peer: MemberId,
    /// What.
    pub says: Hearing,
}

/// Whether a member hears another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "hearing", rename_all = "snake_case")]
pub enum Hearing {
    /// It hears it now.
    Hears,
    /// It should, and does not.
    HasLost {
        /// For how long at least.
        #[serde(rename = "seconds", with = "span")]
        since: Duration,
    },
    /// The two have nothing to say to each other, or it was not asked since.
    CannotTell,
}
