//! The reasons why a member exits or does not join, with the messages of etcd 3.4 to 3.7, Quorate and their supervisors.
//!
//! A member's log is matched against these tables, and they generate a table of `docs/troubleshooting.md`.

/// One row of a table.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Reason {
    /// Part of a finding's subject, which scripts match.
    pub id: &'static str,
    /// Case is ignored, and `…` stands for any text.
    messages: &'static [&'static str],
    /// Completes "the member is down: ".
    pub cause: &'static str,
    /// Sentences, which may have one Markdown link into the manual. The troubleshooting page links the cause to it.
    fix: &'static str,
    pub next: Next<&'static str>,
}

/// What has to follow the fix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Next<Name = String> {
    Start,
    /// The fix is an edit of this setting or its neighbours, which the start has to apply.
    Edit(Name),
    /// The fix is an edit of its container's definition, such as a mount.
    Recreate,
    /// The member has to get the data from the others.
    Replace,
    /// The operator has a decision to make.
    Nothing,
}

/// The IDs of the faults that other code treats specially.
pub const DAMAGED: &str = "damage";
pub const START_TIMEOUT: &str = "timeout";
pub const PEER_CERTIFICATE: &str = "peer-certificate";
pub const REJECTS_PEER: &str = "rejects-peer";
pub const TOKEN_USED: &str = "discovery";
pub const TOKEN_FULL: &str = "discovery-full";
pub const NO_PEERS: &str = "no-peers";
pub const NOT_ACCEPTED: &str = "not-accepted";

const fn reason(
    id: &'static str,
    messages: &'static [&'static str],
    cause: &'static str,
    fix: &'static str,
    next: Next<&'static str>,
) -> Reason {
    Reason { id, messages, cause, fix, next }
}

use Next::{Edit, Nothing, Replace, Start};

#[rustfmt::skip]
mod rows {
    use super::{DAMAGED, Edit, NO_PEERS, NOT_ACCEPTED, Nothing, PEER_CERTIFICATE, REJECTS_PEER, Reason, Replace, START_TIMEOUT, Start, TOKEN_FULL, TOKEN_USED, reason};

    pub const KUBELET: Reason = reason("kubelet", &["the kubelet is not running"],
        "the kubelet is not running", "Start it. If it fails, read `journalctl -u kubelet`.", Start);
    pub const DEPENDENCY: Reason = reason("dependency", &["Dependency failed for"],
        "a unit or mount that it requires has failed", "Fix that one; `systemctl --failed` lists it.", Start);
    pub const TIMEOUT: Reason = reason(START_TIMEOUT, &["operation timed out. Terminating"],
        "systemd stopped it before it was ready",
        "A member is ready only once a majority runs, so start the others too, and check that no firewall blocks the peer port. \
         `TimeoutStartSec=0` lets it wait.", Start);
    pub const MEMORY: Reason = reason("memory", &["oom-kill", "out of memory"],
        "it ran out of memory", "Raise its memory limit, or free memory on the host.", Start);
    pub const UNKNOWN_FLAG: Reason = reason("unknown-flag", &["flag provided but not defined", "unexpected argument '"],
        "this release does not have one of its flags", "Remove or correct that flag.", Edit(""));
    pub const CONFLICT: Reason = reason("flag-and-variable", &["conflicting environment variable"],
        "a setting is both a flag and a variable", "Remove one of the two.", Edit(""));
    pub const ADDRESS: Reason = reason("address", &["cannot assign requested address"],
        "it listens on an address that it does not have",
        "Put an address of this host into the listen URLs. Behind NAT or in a container's network, use 0.0.0.0.", Edit("listen-peer-urls"));
    pub const PORT: Reason = reason("port", &["address already in use", "port is already allocated"],
        "one of its ports is in use", "Stop the process or container that has the port, or give the member another.", Start);
    pub const PERMISSION: Reason = reason("permission", &["permission denied"],
        "it may not open one of its files",
        "Give the member's user access to the file and its directories. With SELinux, also check their labels.", Start);
    pub const SPACE: Reason = reason("disk-full", &["no space left on device", "disk quota exceeded", "quota exceeded (os error"],
        "its disk is full", "[Free some space](#the-disk-is-full), but never delete files under `member/`.", Start);
    pub const DAMAGE: Reason = reason(DAMAGED,
        &["walpb: crc mismatch", "failed to read WAL", "read wal error", "wal: file not found", "snap: snapshot file doesn't exist",
          "failed to recover v3 backend from snapshot", "invalid database", "freepages: failed to get all reachable pages",
          "invalid page type", "assertion failed: Page expected to be", "is damaged at offset", "wrong checksum for revision",
          ".values is truncated", ".values is missing", "the value index has a wrong checksum", "cannot use none as id"],
        "its data is damaged", "Delete nothing, and [check the disk](#damaged-files).", Replace);
    pub const REMOVED: Reason = reason("removed", &["the member has been permanently removed", "this member has been removed"],
        "it was removed from the cluster", "Its data cannot be used again. If it should stay out of the cluster, only disable its service.", Replace);
    pub const MISSING_FILE: Reason = reason("missing-file", &["no such file or directory"],
        "a file that it needs is missing", "Put the file back, or correct its path.", Start);
    pub const KEY: Reason = reason("key",
        &["private key … does not match", "does not match key", "failed to find any PEM data", "failed to parse private key",
          "found a certificate rather than a key", "TLS: … cannot be used"],
        "a certificate or its key is unusable", "Install a certificate together with its own unencrypted key, both as PEM.", Start);
    pub const FOREIGN: Reason = reason("other-cluster", &["request sent was ignored … cluster ID mismatch"],
        "its data belongs to another cluster than its peers'",
        "This happens after a recovery. If it has the wrong `--data-dir`, correct that instead.", Replace);
    pub const PEER_TLS: Reason = reason(PEER_CERTIFICATE,
        &["prober detected unhealthy status … certificate", "health check for peer … certificate"],
        "it and its peers do not accept each other's certificates",
        "On both sides, check the peer certificate's expiry, names and CA, and the clock. A member reads its CA file only when it starts.", Start);
    pub const DATA_LOST: Reason = reason("data-lost", &["has already been bootstrapped", "lost entries that it had acknowledged", "tocommit(…) is out of range"],
        "its data is missing, or older than the cluster remembers",
        "If its disk is not mounted or `--data-dir` has changed, correct only that, and start it.", Replace);
    pub const UNRESOLVED_PEER: Reason = reason("unresolved-peer", &["prober detected unhealthy status … lookup", "health check for peer … lookup"],
        "the host name of a peer does not resolve",
        "Check its record in DNS or `/etc/hosts`, and the name servers in `/etc/resolv.conf`. A container's name resolves only while it runs.", Nothing);
    pub const SLOW_DISK: Reason = reason("slow-disk", &["slow fdatasync", "sync duration of"],
        "its disk takes seconds for a write",
        "Stop whatever else loads that disk, or move the data to a faster one. Neither a restart nor a recovery helps.", Nothing);
    pub const REJECTED_EXPIRY: Reason = reason("rejects-client", &["rejected connection … failed to verify … certificate has expired"],
        "it has just rejected an expired certificate", "Its log has the caller's address. Renew the certificate there.", Nothing);
    pub const REJECTED_USAGE: Reason = reason("rejects-client", &["rejected connection … failed to verify … incompatible key usage"],
        "it has just rejected a certificate that does not allow clientAuth",
        "Its log has the caller's address. If that is its own, its HTTP gateway needs a server certificate with clientAuth.", Nothing);
    pub const REJECTED_NAME: Reason = reason(REJECTS_PEER,
        &["rejected connection … does not match any of DNSNames", "rejected connection … certificate is valid for"],
        "it rejects a peer whose certificate does not match its address",
        "Reissue that peer's certificate with the IP address in this message, or make one of its names resolve to that address on \
         every member's host. If that is not the peer's own address, look for NAT or a second interface.", Nothing);
    pub const NAME: Reason = reason("name", &["couldn't find local name"],
        "its name is not in --initial-cluster", "Make `--name` and its entry in `--initial-cluster` agree.", Edit("initial-cluster"));
    pub const PEER_URL: Reason = reason("peer-url", &["but missing from --initial-", "to match --initial-cluster", "--initial-cluster must include"],
        "its peer URL differs from the one in --initial-cluster",
        "Make `--initial-advertise-peer-urls` and its entry in `--initial-cluster` agree. Host names must resolve.", Edit("initial-cluster"));
    pub const BINARY: Reason = reason("binary", &["Failed at step EXEC", "status=203/EXEC", "exec format error", "executable file not found"],
        "its binary cannot be executed", "Check that it exists, is executable, and was built for this CPU.", Start);
    pub const LISTEN_NAME: Reason = reason("listen-name", &["expected IP in URL for binding"],
        "a listen URL has no IP address", "Use an address or 0.0.0.0. Host names belong in the advertised URLs.", Edit("listen-client-urls"));
    pub const ADVERTISE_URL: Reason = reason("advertise-url", &["--advertise-client-urls is required"],
        "it has no advertised client URL", "Set `--advertise-client-urls` to the URL that clients use.", Edit("listen-client-urls"));
    pub const NO_CERTIFICATE: Reason = reason("no-certificate", &["KeyFile and CertFile are not presented"],
        "an https URL has no certificate",
        "Set `--cert-file` and `--key-file`, or `--peer-cert-file` and `--peer-key-file` for the peer port. A config file has them \
         under `client-transport-security` and `peer-transport-security`.", Edit("listen-peer-urls"));
    pub const READ_ONLY: Reason = reason("read-only", &["read-only file system"],
        "its file system is read-only",
        "Check `dmesg` for disk errors, and mount it read-write. A unit may need `ReadWritePaths=`.", Start);
    pub const WAL_MISSING: Reason = reason("wal-missing", &["no WAL found in"],
        "its write-ahead log is missing", "If that log is on another disk, mount it or set `--wal-dir` instead.", Replace);
    pub const INVALID_SETTING: Reason = reason("invalid-setting", &["invalid value", "failed to verify flags", "error verifying flags"],
        "a setting is invalid", "Correct the setting that the message names.", Edit(""));
    pub const NO_CLUSTER: Reason = reason(NOT_ACCEPTED, &["incompatible with current running cluster"],
        "it has no data, and finds no cluster of a compatible version to join",
        "If the cluster is new, set `--initial-cluster-state` to `new` on every member. If it has had data, do not: run `recover`. \
         A member that joins needs the cluster's minor release.", Edit("initial-cluster-state"));
    pub const NEWER_DATA: Reason = reason("newer-data",
        &["not written by a compatible version", "unknown request type", "version \"3.…\" is not supported", "invalid downgrade",
          "cluster cannot be downgraded"],
        "a newer release wrote its data",
        "Install the release that it ran before, which it has logged at each start. To go from Quorate to an older etcd, restore [with `--for-etcd`](migration.md#back-to-etcd).", Start);

    /// The first row that matches a line counts, so the general ones come last.
    pub const EXITS: &[&Reason] = &[
        &KUBELET,
        &DEPENDENCY,
        &BINARY,
        &reason("working-directory", &["Failed at step CHDIR", "status=200/CHDIR"],
            "it cannot enter the unit's WorkingDirectory", "Mount that directory's disk or, for a new member, create it.", Start),
        &reason("user", &["Failed at step USER", "status=217/USER"],
            "the unit's user does not exist", "Create the user, with the ID that owns the data directory.", Start),
        &MEMORY,
        &TIMEOUT,
        &UNKNOWN_FLAG,
        &CONFLICT,
        &reason("stray-argument", &["is not a valid flag"],
            "its command has a word that is not a flag",
            "Look for a space in a list or after a backslash. A switch takes its value after `=`.", Edit("")),
        &LISTEN_NAME,
        &ADVERTISE_URL,
        &ADDRESS,
        &PORT,
        &reason("data-in-use", &["is in use by another process"],
            "another process has its data directory", "Stop that process.", Start),
        &NO_CERTIFICATE,
        &NAME,
        &PEER_URL,
        &reason(NO_PEERS, &["cannot fetch cluster info from peer urls"],
            "it has no data, and reaches no member to join",
            "If it had data, mount its disk or correct `--data-dir`. Otherwise start the other members, and check the peer URLs, \
             certificates and firewall.", Start),
        &reason(TOKEN_USED, &["registered with discovery service"],
            "it has no data, but its discovery token already lists it",
            "If the cluster has never formed, it needs no recovery: give all members a new discovery token, and start them.", Replace),
        &reason(TOKEN_FULL, &["discovery: cluster is full"],
            "its discovery token is full",
            "Discovery cannot add a member to a cluster that has formed: remove its discovery setting, and use `rejoin`. Otherwise give all members a new token.", Nothing),
        &reason("not-added", &["member count is unequal", "error validating peerURLs"],
            "its --initial-cluster differs from the cluster's member list", "A member must be added before its first start.", Replace),
        &NO_CLUSTER,
        &DATA_LOST,
        &reason("data-lost-no-leader", &["has lost its data, and the other members have no leader"],
            "it has lost its data, and the others have no leader", "Start the other members first.", Replace),
        &reason("log-conflict", &["log conflicts with that of its leader"],
            "it has writes that its leader lacks",
            "[Members were restored from different times](#members-were-restored-from-different-times). Save its data with \
             `{ctl} snapshot export` before you replace any member.", Nothing),
        &REMOVED,
        &PERMISSION,
        &READ_ONLY,
        &SPACE,
        &WAL_MISSING,
        &reason("snap-missing", &["requires a database at entry", "has no CURRENT file", "Put the missing file back"],
            "files in member/snap are missing or old", "If you have them, put them back instead.", Replace),
        &reason("wal-mismatch", &["does not match the state", "does not continue the database", "raft stopped unexpectedly"],
            "its WAL and database do not belong together", "If you have a pair that does, use it instead.", Replace),
        &reason("wal-tail", &["was not torn by a crash", "has lost its tail"],
            "synced WAL records are lost",
            "`--force-new-cluster` does not help. `{ctl} snapshot export --skip-damaged` saves what remains.", Replace),
        &reason("copied-snapshot", &["Copying a snapshot there does not restore it"],
            "a snapshot was copied into its data directory",
            "Move `member/snap/db` aside. To serve its data, [restore it](restore.md#use-a-snapshot-file).", Start),
        &reason("restore-interrupted", &["a restore into … was interrupted"],
            "a restore was interrupted", "Move that path aside, and restore again.", Start),
        &NEWER_DATA,
        &reason("layout", &["exceed 90 % of the quota"],
            "its database would not fit the quota in another layout",
            "Raise the quota while you [convert the database layout](server-reference.md#convert-the-database-layout).", Edit("quota-backend-bytes")),
        &reason("v2-data", &["illegal v2store content", "detected disallowed v2 WAL"],
            "etcd 3.6 found v2 data",
            "Install etcd 3.5 again. `{doctor} --upgrade-to 3.6` then shows how to [remove that data](doctor.md#leftover-v2-data).", Start),
        &reason("inconsistent", &["data inconsistency"],
            "its data differs from its peers'", "Run `{doctor} --force-hashes` on another member, to [see who is right](#corrupt).", Nothing),
        &DAMAGE,
        &MISSING_FILE,
        &KEY,
        &INVALID_SETTING,
    ];

    /// Warnings that explain a member only while it does not serve. A healthy one logs them about a broken peer.
    pub const WAITS: &[&Reason] = &[
        &reason("same-cluster-id", &["cluster ID mismatch: this member and its peer hold different data"],
            "it and its peers were founded separately",
            "Do not run `rejoin`: either side may have [the only copy of your data](#two-clusters-with-the-same-id).", Nothing),
        &FOREIGN,
        &PEER_TLS,
        &reason("unresolved", &["failed to resolve URL Host", "failed resolving host"],
            "a host name in its peer URLs does not resolve", "Add the name to DNS or `/etc/hosts`, or correct it.", Start),
        &reason("discovery-unreachable", &["failed to get … from discovery serv"],
            "it cannot reach its discovery service",
            "Check the discovery URL, and the firewall or proxy on the way there. Or list the members in `--initial-cluster` instead. \
             No recovery is needed.", Edit("initial-cluster")),
        &SLOW_DISK,
        &reason("peer-proxy", &["prober detected unhealthy status … does not speak HTTP/2"],
            "a proxy, or etcd, answers at a peer's URL without HTTP/2",
            "Make the proxy [pass TCP or gRPC](migration.md#proxies-between-members), or remove it. If that peer still runs etcd, switch \
             it to Quorate too. No recovery is needed.", Nothing),
        &UNRESOLVED_PEER,
    ];
}

pub(crate) use rows::*;

impl Reason {
    pub(crate) fn matches(&self, line: &str) -> bool {
        let line = line.to_lowercase();
        self.messages.iter().any(|message| {
            let message = message.to_lowercase().replace(" … ", "…");
            let rest = |rest: &'_ str, part: &str| Some(rest.find(part)? + part.len());
            message.split('…').try_fold(0, |at, part| Some(at + rest(&line[at..], part)?)).is_some()
        })
    }

    /// The fix for a terminal, where a link is only its text.
    pub(crate) fn plain_fix(&self) -> String {
        let without_link = |part: &str| match part.split_once("](") {
            Some((text, rest)) => {
                text.to_owned() + rest.split_once(')').map_or("", |(_, rest)| rest)
            }
            None => part.to_owned(),
        };
        self.fix.split('[').map(without_link).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The page has only the reasons for which the manual adds a procedure to what `doctor` prints.
    fn row(reason: &Reason) -> Option<String> {
        let cause = match reason.fix.split_once("](") {
            Some((_, rest)) => format!("[{}]({})", reason.cause, rest.split_once(')').unwrap().0),
            None if reason.next == Replace => reason.cause.to_owned(),
            None => return None,
        };
        let messages = Vec::from_iter(reason.messages.iter().map(|text| format!("`{text}`")));
        Some(format!("| {} | {cause} |\n", messages.join(", ")))
    }

    #[test]
    fn the_troubleshooting_page_has_the_table() {
        const HEADER: &str = "| The member logs | Cause |\n|---|---|\n";
        let path = testbed::docs::path("docs/troubleshooting.md");
        let page = std::fs::read_to_string(&path).unwrap();
        let start = page.find(HEADER).unwrap() + HEADER.len();
        let end = start + page[start..].find("\n\n").unwrap() + 1;
        let rows = String::from_iter(EXITS.iter().chain(WAITS).copied().filter_map(row));
        let mut expected = page.clone();
        expected.replace_range(start..end, &rows);
        if std::env::var_os("UPDATE_DOCS").is_some() {
            return std::fs::write(path, expected).unwrap();
        }
        assert!(
            page == expected,
            "docs/troubleshooting.md is outdated. Run this test with UPDATE_DOCS=1."
        );
    }

    #[test]
    fn no_row_hides_a_later_one() {
        for reasons in [EXITS, WAITS] {
            for (reason, message) in reasons
                .iter()
                .flat_map(|reason| reason.messages.iter().map(move |text| (reason, text)))
            {
                let first = reasons.iter().find(|other| other.matches(message)).unwrap();
                assert_eq!(first.id, reason.id, "{message}");
            }
        }
        assert_eq!(SPACE.plain_fix(), "Free some space, but never delete files under `member/`.");
    }
}
