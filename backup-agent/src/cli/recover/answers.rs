//! Writes the wizard's answers as flags, so that the operator can go on from them.

use quorate_backup::catalogue::BackupSelector;
use quorate_recovery::Options;

pub fn flags_of(options: &Options) -> Vec<String> {
    let switches = [
        ("--roll-back", options.is_rollback()),
        ("--with-wal", options.with_wal()),
        ("--without-wal", options.without_wal()),
        ("--without-other-hosts", options.hosts.skips_hosts),
        ("--no-store", options.ignores_store()),
    ];
    let switches =
        switches.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.to_owned());
    let ssh = options.hosts.ssh.iter().map(|host| format!("--ssh={host}"));
    let member = options.hosts.member.iter().map(|name| format!("--member={name}"));
    switches.chain(source_flags(options)).chain(member).chain(ssh).collect()
}

/// `restore-keys` has these flags too.
fn source_flags(options: &Options) -> impl Iterator<Item = String> {
    let backup = options.backup().map(|backup| match backup {
        BackupSelector::Latest => "latest".to_owned(),
        BackupSelector::Id(id) => id.to_string(),
    });
    let values = [
        ("from-backup", backup),
        ("revision", options.revision.map(|revision| revision.to_string())),
        ("cluster-id", options.cluster_id.clone()),
        ("time", options.time().map(|at| at.to_string())),
        ("from-file", options.file().map(|path| path.display().to_string())),
        ("store", options.typed_store().map(str::to_owned)),
    ];
    values.into_iter().filter_map(|(name, value)| Some(format!("--{name}={}", value?)))
}
