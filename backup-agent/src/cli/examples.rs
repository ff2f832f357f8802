//! The end of each help page: examples and notes.

use clap::Command;

/// Each is shown in the help of its command.
const EXAMPLES: &[&str] = &[
    "sudo quorate backup setup",
    "sudo quorate backup setup --store /mnt/backups/etcd --keep-daily 90 --yes",
    "quorate backup now --endpoints http://10.0.0.1:2379 --store s3://backups/etcd",
    "quorate backup list --store s3://backups/etcd",
    "quorate backup status --store s3://backups/etcd",
    "quorate backup check --store s3://backups/etcd",
    "quorate backup verify latest --store s3://backups/etcd",
    "quorate backup fetch latest snapshot.db --store s3://backups/etcd",
    "quorate backup copy --store s3://backups/etcd --store file:///mnt/backups",
    "quorate backup import snapshot.db --store s3://backups/etcd",
    "quorate backup pin latest --store s3://backups/etcd",
    "quorate backup unpin 20261121T085857Z-1234-0123abcd --store s3://backups/etcd",
    "quorate backup prune --keep-daily 7 --dry-run --store s3://backups/etcd",
    "quorate backup run --schedule @hourly --delta-every 10s --keep-daily 7 --store s3://backups/etcd",
    "quorate backup restore latest --data-dir /var/lib/etcd-restored --store s3://backups/etcd",
    "quorate backup keys /app/ --time \"10 minutes ago\" --store s3://backups/etcd",
    "quorate backup get /app/config --from-file snapshot.db",
    "quorate history /app/ --deletions --store s3://backups/etcd",
    "quorate backup diff /app/ --time \"1 hour ago\" --values --store s3://backups/etcd",
    "quorate restore-keys /app/ --time \"10 minutes ago\" --dry-run --store s3://backups/etcd",
    "quorate backup export --namespace shop --time \"10 minutes ago\" --reveal --store s3://backups/etcd > shop.yaml",
    "quorate backup drill --server-binary etcd --store s3://backups/etcd",
    "sudo quorate recover",
    "sudo quorate recover --roll-back --time \"1 hour ago\" --ssh cp2,cp3",
    "sudo quorate rejoin --endpoints https://10.0.0.1:2379",
];

const FIRST_EXAMPLES: [&str; 3] = [
    "sudo quorate backup setup",
    "quorate backup now --endpoints http://10.0.0.1:2379 --store file:///mnt/backups",
    "quorate backup list --store file:///mnt/backups",
];

const NOTES: &str = "\
Exit codes:
  0    success
  1    a local file operation failed
  2    invalid flag, variable or config file
  3    damaged or inconsistent data
  4    no such backup
  5    the cluster is unreachable or returned an error
  6    the store is unreachable or returned an error
  7    a precondition failed; nothing was changed
  8    a server or a host failed during a drill or a recovery
  9    the backups, the recording or the drills are late or failing
  10   incomplete: a backup lacks files or v2 keys, or restore-keys could not
       write, undo or confirm every key
  130  stopped by a signal or by the operator
Any other code is a failure.

Flags marked [env: …] can also be set as QUORATE_BACKUP_<FLAG> or in the
--config file. Without --store and --config, the settings of the installed
service apply, unless you name another cluster than the service's.

Secrets are never passed as flags. S3 credentials come from one of:
  - --s3-access-key-id-file and --s3-secret-access-key-file
  - the systemd credentials s3-access-key-id and s3-secret-access-key
  - the AWS provider chain (environment, profile files, instance roles)

Manual: /usr/share/doc/quorate/docs (under /usr/local with the tarball)";

/// Adds the examples to a top-level command, and to those below it.
pub fn add(command: Command) -> Command {
    let command = add_below(command);
    if !command.has_subcommands() {
        return command;
    }
    command
        .after_help("To get started, run `sudo quorate backup setup`.")
        .after_long_help(format!("{}\n\n{NOTES}", section(&FIRST_EXAMPLES)))
}

fn add_below(command: Command) -> Command {
    let command = command.mut_subcommands(add_below);
    let is_own = |example: &&str| {
        let mut words = example.split(' ');
        words.find(|word| !["sudo", "quorate", "backup"].contains(word)) == Some(command.get_name())
    };
    let own = Vec::from_iter(EXAMPLES.iter().copied().filter(is_own));
    if own.is_empty() {
        return command;
    }
    command.after_help(section(&own))
}

fn section(examples: &[&str]) -> String {
    let heading = if examples.len() == 1 { "Example:" } else { "Examples:" };
    format!("{heading}\n  {}", examples.join("\n  "))
}
