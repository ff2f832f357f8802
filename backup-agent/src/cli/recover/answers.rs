//! Writes the wizard's answers as flags, so that the operator can go on from them.

use quorate_advice::Flag;
use quorate_backup::catalogue::BackupSelector;
use quorate_recovery::Options;

pub fn flags_of(options: &Options) -> Vec<String> {
    let switches = [
        (Flag::RollBack, options.is_rollback()),
        (Flag::WithWal, options.with_wal()),
        (Flag::WithoutWal, options.without_wal()),
        (Flag::WithoutOtherHosts, options.hosts.skips_hosts),
        (Flag::NoStore, options.ignores_store()),
    ];
    let backup = options.backup().map(|backup| match backup {
        BackupSelector::Latest => "latest".to_owned(),
        BackupSelector::Id(id) => id.to_string(),
    });
    let mut values = vec![
        (Flag::FromBackup, backup),
        (Flag::Revision, options.revision.map(|revision| revision.to_string())),
        (Flag::ClusterId, options.cluster_id.clone()),
        (Flag::Time, options.time().map(|at| at.to_string())),
        (Flag::FromFile, options.file().map(|path| path.display().to_string())),
        (Flag::Store, options.typed_store().map(str::to_owned)),
        (Flag::Member, options.hosts.member.clone()),
    ];
    values.extend(options.hosts.ssh.iter().map(|host| (Flag::Ssh, Some(host.to_string()))));
    let switches = switches.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.to_string());
    let values = values.into_iter().filter_map(|(flag, value)| Some(format!("{flag}={}", value?)));
    switches.chain(values).collect()
}
