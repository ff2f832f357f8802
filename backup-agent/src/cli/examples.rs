//! The end of each help page: examples under the name that the operator has typed, and notes.

use clap::Command;
use quorate_advice::{Program, Tool};

/// Arguments of the released name. Each is shown for the command that it starts with.
const EXAMPLES: &[&str] = &[
    "sudo setup",
    "sudo setup --store /mnt/backups/etcd --keep-daily 90 --yes",
    "backup now --endpoints http://10.0.0.1:2379 --store s3://backups/etcd",
    "list --store s3://backups/etcd",
    "status --store s3://backups/etcd",
    "check --store s3://backups/etcd",
    "verify latest --store s3://backups/etcd",
    "fetch latest snapshot.db --store s3://backups/etcd",
    "copy --store s3://backups/etcd --store file:///mnt/backups",
    "import snapshot.db --store s3://backups/etcd",
    "pin latest --store s3://backups/etcd",
    "unpin 20261121T085857Z-1234-0123abcd --store s3://backups/etcd",
    "prune --keep-daily 7 --dry-run --store s3://backups/etcd",
    "run --schedule @hourly --delta-every 10s --keep-daily 7 --store s3://backups/etcd",
    "restore latest --data-dir /var/lib/etcd-restored --store s3://backups/etcd",
    "keys /app/ --time \"10 minutes ago\" --store s3://backups/etcd",
    "get /app/config --from-file snapshot.db",
    "history /app/ --deletions --store s3://backups/etcd",
    "diff /app/ --time \"1 hour ago\" --values --store s3://backups/etcd",
    "restore-keys /app/ --time \"10 minutes ago\" --dry-run --store s3://backups/etcd",
    "export --namespace shop --time \"10 minutes ago\" --reveal --store s3://backups/etcd > shop.yaml",
    "drill --server-binary etcd --store s3://backups/etcd",
    "sudo recover",
    "sudo recover --roll-back --time \"1 hour ago\" --ssh cp2,cp3",
    "sudo rejoin --endpoints https://10.0.0.1:2379",
    "completion bash",
];

const FIRST_EXAMPLES: [&str; 3] = [
    "sudo setup",
    "backup now --endpoints http://10.0.0.1:2379 --store file:///mnt/backups",
    "list --store file:///mnt/backups",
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
       write a planned key or undo a write
  130  stopped by a signal or by the operator
Any other code is a failure.

Flags marked [env: …] can also be set as QUORATE_BACKUP_<FLAG> or in the
--config file. Without --store and --config, the settings of the installed
service apply. Without endpoints, the agent tries 127.0.0.1:2379, then
ETCDCTL_ENDPOINTS, then the member that is installed on this host.

Secrets are never passed as flags. S3 credentials come from one of:
  - --s3-access-key-id-file and --s3-secret-access-key-file
  - the systemd credentials s3-access-key-id and s3-secret-access-key
  - the AWS provider chain (environment, profile files, instance roles)

Manual: /usr/share/doc/quorate/docs (under /usr/local with the tarball)";

/// Adds the examples to `root` and to its subcommands.
pub fn add(root: Command, program: &Program) -> Command {
    let setup = spell("sudo setup", program);
    root.after_help(format!("To get started, run `{setup}`."))
        .after_long_help(format!("{}\n\n{NOTES}", section(&FIRST_EXAMPLES, program)))
        .mut_subcommands(|command| add_below(command, program))
}

fn add_below(command: Command, program: &Program) -> Command {
    let name = command.get_name();
    let is_own =
        |example: &&str| example.trim_start_matches("sudo ").split(' ').next() == Some(name);
    let own = Vec::from_iter(EXAMPLES.iter().copied().filter(is_own));
    if own.is_empty() {
        return command;
    }
    let text = section(&own, program);
    command.mut_subcommands(|below| below.after_help(&text)).after_help(text)
}

fn section(examples: &[&str], program: &Program) -> String {
    let heading = if examples.len() == 1 { "Example:" } else { "Examples:" };
    let lines = examples.iter().map(|example| spell(example, program));
    lines.fold(heading.to_owned(), |text, line| format!("{text}\n  {line}"))
}

fn spell(example: &str, program: &Program) -> String {
    let (sudo, arguments) =
        example.strip_prefix("sudo ").map_or(("", example), |rest| ("sudo ", rest));
    let arguments = Vec::from_iter(arguments.split(' '));
    format!("{sudo}{}", program.words(Tool::Agent, &arguments).join(" "))
}
