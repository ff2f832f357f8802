//! Runs the commands in the tutorial and the guides verbatim, on one member and on three, with the
//! real `etcdctl` available. Each page runs in private network and mount namespaces, so it has the
//! ports, `/tmp` and `/etc/quorate` to itself.

use std::process::Command;

use testbed::{Block, Version, docs, programs, reference, shell_blocks};

const SERVER: &str = "docs/server.md";
const MAINTENANCE: &str = "docs/maintenance.md";
const TROUBLESHOOTING: &str = "docs/troubleshooting.md";
const BACKUPS: &str = "docs/backup.md";
const AGENT_REFERENCE: &str = "docs/backup-reference.md";
const RESTORE: &str = "docs/restore.md";
const RECOVERY: &str = "docs/recovery.md";
const UNDO: &str = "docs/undo.md";

/// Timeout for one page. A page that hangs fails with its output so far.
const TIMEOUT_SECONDS: &str = "200";

/// The shell blocks of a section. The sandbox runs as root, and `sudo` would drop its variables. Of `/var/lib`, only
/// `quorate` is private.
fn blocks(page: &str, title: &str) -> Vec<String> {
    let adapt = |block: &Block| {
        let commands = block.commands.replace("sudo ", "");
        commands
            .replace("/var/lib/etcd-", "/var/lib/quorate/")
            .replace("/var/lib/etcd", "/var/lib/quorate/data")
    };
    shell_blocks(&docs::read(page), title).iter().map(adapt).collect()
}

fn first_block(page: &str, title: &str) -> String {
    blocks(page, title).remove(0)
}

/// The variables of the tools, which the other blocks need.
fn runbook_variables() -> String {
    first_block(SERVER, "Run a cluster")
}

/// Runs a script in private namespaces, with the Quorate and etcd binaries on its path.
fn run_in_sandbox(script: &str) -> String {
    // The links in `programs::dir` could lead into `/tmp`, which the sandbox replaces.
    let built = programs::quorate().parent().unwrap();
    let etcd = reference(Version::V3_7_4, "etcdctl");
    let stage = include_str!("pages/stage.sh");
    let output = Command::new("timeout")
        .args([
            TIMEOUT_SECONDS,
            "unshare",
            "--net",
            "--mount",
            "--pid",
            "--fork",
            "--kill-child",
            "--mount-proc",
        ])
        .args(["bash", "-euo", "pipefail", "-c", &format!("{stage}\n{script}")])
        .env_clear()
        .env("PATH", std::env::var_os("PATH").unwrap())
        .env("BUILT", built)
        .env("ETCD", etcd.canonicalize().unwrap().parent().unwrap())
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{script}\n--- said\n{printed}\n--- errors\n{errors}");
    printed
}

/// The server's tutorial works on one member and on three.
#[test]
fn the_tutorial_works() {
    let one = blocks(SERVER, "One member").concat();
    let three = blocks(SERVER, "Three members").concat();
    let backup = blocks(SERVER, "Backup and restore").concat();
    let printed = run_in_sandbox(&format!(
        "as_one_host\nset -x\n{}\n{three}\nserving 3\n{backup}\nls /tmp/restored/member\n",
        one.replace("/tmp/q1.log &", "/tmp/q1.log &\nserving 1")
    ));
    assert!(printed.contains("greeting\nhello"), "{printed}");
    assert!(printed.contains("wal"), "{printed}");
}

#[test]
#[ignore = "long"]
fn the_runbook_works() {
    follow_the_runbook("quorate-server");
}

#[test]
#[ignore = "long"]
fn the_runbook_works_with_etcd() {
    follow_the_runbook("etcd");
}

/// From certificates to recovery from one survivor. Packages are tested separately.
fn follow_the_runbook(server: &str) {
    let variables = runbook_variables();
    let tls = blocks(SERVER, "Three members with TLS");
    let [certificates, settings, start, users] = &tls[..] else { panic!("{tls:#?}") };
    let users = users.replace("user add root ", "user add root < /tmp/password ");
    let change = blocks(MAINTENANCE, "Change the members");
    let as_m2 = |block: &String| block.replace("cp4", "m2").replace("10.0.0.4", "10.0.0.2");
    let change = Vec::from_iter(change.iter().map(as_m2));
    let [add, promote, remove] = &change[..] else { panic!("{change:#?}") };
    let [defragment] = &blocks(MAINTENANCE, "Compact and defragment")[..] else { panic!() };
    let [upgrade] = &blocks(SERVER, "Upgrade and downgrade")[..] else { panic!() };
    let [nospace] = &blocks(TROUBLESHOOTING, "NOSPACE")[..] else { panic!() };
    // A busy host can have a slow disk, which is a warning.
    let corrupt = format!("{} -v || [ $? = 1 ]", first_block(TROUBLESHOOTING, "CORRUPT").trim());
    let rescue = first_block(TROUBLESHOOTING, "Quorum is lost").replace("cp1", "m1");
    let printed = run_in_sandbox(&format!(
        "as_three_hosts {server}\n{variables}\ncd /etc/quorate\n{certificates}\n\
         settings <<'SETTINGS'\n{settings}SETTINGS\n{start}\n\
         printf 'secret\nsecret\n' > /tmp/password\n{users}\n\
         put_keys\nkill_member m2\n{remove}\n{add}\nstart_added m2\n{promote}\n\
         {defragment}\n{upgrade}\n{nospace}\n{corrupt}\n\
         kill_member m2\nkill_member m3\nkill_member m1\ncd /tmp\n{rescue}\n\
         start_rescued\nETCDCTL_ENDPOINTS=https://10.0.0.1:2379 quorate ctl get some --prefix --keys-only | grep -c some\n",
    ));
    assert!(printed.contains("3 voters had the same data"), "{printed}");
    assert!(printed.trim_end().ends_with("20"), "{printed}");
}

/// The backup manual, from the first backup to the recovery of a cluster that has lost all members but one directory.
#[test]
#[ignore = "long"]
fn the_backup_manual_works() {
    let tls = blocks(SERVER, "Three members with TLS");
    let [certificates, settings, start, _] = &tls[..] else { panic!("{tls:#?}") };
    let first = first_block(AGENT_REFERENCE, "Configure the agent without setup");
    let config = first_block(AGENT_REFERENCE, "Use a config file");
    let several = first_block(BACKUPS, "Use several stores");
    let encryption = first_block(BACKUPS, "Encrypt backups");
    let schedule = first_block(AGENT_REFERENCE, "Run the service");
    let prune = blocks(BACKUPS, "Set retention").concat();
    let check = blocks(BACKUPS, "Monitor backups").concat();
    let drill = blocks(BACKUPS, "Verify backups and run drills").concat();
    let restore = first_block(RESTORE, "Restore a cluster");
    let point_in_time = first_block(RESTORE, "Restore to a point in time");
    let undo = ["Find the change", "Look at the earlier state", "Restore the keys"];
    let undo = undo.map(|title| first_block(UNDO, title)).concat();
    let recover = first_block(RECOVERY, "Recover manually");
    let point_in_time = point_in_time
        .replace("2026-12-18T03:00:00Z", "$(cat /tmp/before)")
        .replace("123456", "$(cat /tmp/revision)");
    let undo = undo
        .replace("/app/config", "some20")
        .replace("restore-keys /app/", "restore-keys some --yes")
        .replace("/app/", "some")
        .replace("10 minutes ago", "$(cat /tmp/before)");
    assert_eq!(recover.lines().count(), 1, "{recover}");
    let recover = recover.split('#').next().unwrap().trim();
    let printed = run_in_sandbox(&format!(
        "as_three_hosts quorate-server\n{}\n{}\ncd /etc/quorate\n{certificates}\n\
         settings <<'SETTINGS'\n{settings}SETTINGS\n{start}\n\
         backup_disks\n\
         cat > /etc/systemd/system/quorate-backup-agent.service <<'UNIT'\n{}UNIT\n\
         cat > /etc/default/quorate-backup-agent <<'SETTINGS'\n{}SETTINGS\n\
         put_keys\n{first}\n{config}\n{several}\n{encryption}\n{schedule}\n{prune}\n{check}\n{drill}\n{restore}\nslip\n\
         echo BEFORE THE SLIP\n{point_in_time}\necho AFTER IT\n\
         {undo}\nquorate ctl get some20\n\
         kill $(cat /tmp/agent.pid)\nput_keys\nsleep 1\nfor n in 1 2 3; do kill_member m$n; done\n\
         in_terminal '{recover}'\n\
         answer 'Data directory of a stopped' /var/lib/quorate/data\nanswer 'Another one' ''\n\
         answer 'a number or a backup ID' ''\n\
         confirm\n\
         for n in 1 2 3; do start_as_shown m$n; done\n\
         wait $terminal || {{ cat /tmp/shown; exit 1; }}\ntr -d '\\r' < /tmp/shown\n",
        runbook_variables(),
        include_str!("pages/backups.sh"),
        include_str!("../../../packaging/agent/quorate-backup-agent.service"),
        include_str!("../../../packaging/agent/quorate-backup-agent.default"),
    ));
    assert!(printed.contains("content   confirmed"), "{printed}");
    assert_eq!(printed.matches("drill of backup").count(), 2, "{printed}");
    let before =
        printed.split("BEFORE THE SLIP").nth(1).and_then(|rest| rest.split("AFTER IT").next());
    assert_eq!(before.unwrap().matches("  keys      20\n").count(), 2, "{printed}");
    assert!(printed.contains("AFTER IT\n") && printed.contains("some20\n20\n"), "{printed}");
    assert!(printed.contains("writes that reached only the lost members"), "{printed}");
}
