//! Chooses the command that takes a backup: the profile's, or else the agent with this host's settings.

use quorate_advice::{Call, Flag};
use quorate_cluster::audit::GapKind;
use quorate_host::examination::BackupService;
use quorate_observe::Access;

use super::recover::with_sudo;
use crate::app::World;
use crate::past::is_agent;
use crate::system;

const SUBCOMMAND: [&str; 2] = ["backup", "now"];

/// The program and its arguments, or why no backup can be taken from here.
pub fn program(world: &World) -> Result<Vec<String>, String> {
    let access = &world.cluster.access;
    let names_store = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let agent = world.agent.command(&SUBCOMMAND);
    if !world.settings.backup.is_empty() {
        Ok(backup_of(&world.settings.backup, access))
    } else if world.agent.is_in_pod() && may_have_local_agent(world) {
        Ok(world.agent.runnable(&agent))
    } else if world.settings.place.workload().is_some() {
        Err("the agent is out of reach; :snapshot FILE saves the data here".into())
    } else if !world.agent.is_default()
        || ["QUORATE_BACKUP_STORE", "QUORATE_BACKUP_CONFIG"].into_iter().any(names_store)
    {
        Ok(world.agent.runnable(&backup_of(&agent, access)))
    } else if !may_have_local_agent(world) {
        Err(format!("this host takes no backups: run {}", setup_command(world)))
    } else if is_its_cluster(world) {
        // Naming the cluster would make the agent drop the service's credentials.
        let agent = world.agent.runnable(&agent);
        Ok(if system::needs_sudo() { with_sudo(agent) } else { agent })
    } else {
        Err("this host may back up another cluster: name a store with :backups STORE".into())
    }
}

pub fn setup_command(world: &World) -> String {
    Call::new(["backup", "setup"]).as_root().line(&world.settings.place)
}

/// Whether `program` connects as the service does. The operator's endpoints and password would then be the wrong ones.
pub fn connects_as_service(program: &[String], world: &World) -> bool {
    world.settings.backup.is_empty() && program.ends_with(&SUBCOMMAND.map(String::from))
}

/// True until this host has been examined.
pub fn may_have_local_agent(world: &World) -> bool {
    let lookup = world.newest().audit.backup.as_ref().map(|lookup| &lookup.result);
    world.backup_service() != BackupService::NotFound
        || !matches!(lookup, Some(Err(gap)) if gap.kind == GapKind::NotApplicable)
}

/// Whether this host's agent backs up the displayed cluster. Its status says so. Without one that this user can read, the host's
/// only member decides.
fn is_its_cluster(world: &World) -> bool {
    let audit = &world.newest().audit;
    match audit.backup.as_ref().map(|lookup| &lookup.result) {
        Some(Ok(_)) if world.settings.backup_source.is_none() => true,
        Some(Err(gap)) if gap.kind != GapKind::NotApplicable && !system::needs_sudo() => false,
        _ => {
            audit.host.as_ref().is_some_and(|host| !host.has_several_members)
                && world.local_members().next().is_some()
        }
    }
}

/// Adds the displayed cluster's endpoints and credentials to a `backup` command, since the agent would
/// otherwise use its default endpoint. The command is unchanged if it runs another program, runs the agent on another
/// host, or already has `--endpoints`.
pub fn backup_of(backup: &[String], shown: &Access) -> Vec<String> {
    let mut command = backup.to_vec();
    if backup.first().is_some_and(|program| is_agent(program)) && !has_flag(backup, Flag::Endpoints)
    {
        command.push(format!("{}={}", Flag::Endpoints, shown.endpoints.join(",")));
        // The agent does not accept the dashboard's other flags.
        for flag in [Flag::Cacert, Flag::Cert, Flag::Key, Flag::User] {
            if !has_flag(backup, flag) {
                command.extend(shown.flags.iter().filter(|word| is_flag(word, flag)).cloned());
            }
        }
    }
    command
}

pub fn has_flag(command: &[String], flag: Flag) -> bool {
    command.iter().any(|word| is_flag(word, flag))
}

fn is_flag(word: &str, flag: Flag) -> bool {
    word.split('=').next() == Some(flag.to_string().as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        line.split(' ').map(str::to_owned).collect()
    }

    /// The agent backs up the displayed cluster with the same credentials, unless the command overrides them.
    #[test]
    fn the_cluster_shown_is_backed_up() {
        let flags = ["--cacert=ca.pem", "--insecure-skip-tls-verify", "--user=root"];
        let flags = flags.map(str::to_owned).to_vec();
        let endpoints = vec!["https://a:1".into(), "https://b:1".into()];
        let shown = Access { endpoints, flags, ..Access::default() };
        let check_command = |backup: &str| backup_of(&words(backup), &shown).join(" ");
        assert_eq!(
            check_command("/bin/quorate backup now --store s3://b/p --cacert=own.pem"),
            "/bin/quorate backup now --store s3://b/p --cacert=own.pem \
             --endpoints=https://a:1,https://b:1 --user=root"
        );
        for own in ["ssh b quorate backup now", "quorate backup now --endpoints x:1"] {
            assert_eq!(check_command(own), own);
        }
    }
}
