//! Runs the commands in the tutorial and the guides verbatim, on one member and on three, with the
//! real `etcdctl` available. Each page runs in private network and mount namespaces, so it has the
//! ports, `/tmp` and `/etc/quorate` to itself.

use std::process::Command;
use testbed::{Version, docs, programs, reference, shell_blocks};

const TUTORIAL: &str = "docs/server-start.md";
const RUNBOOK: &str = "docs/operations.md";
const TROUBLESHOOTING: &str = "docs/troubleshooting.md";
const BACKUPS: &str = "docs/backup.md";
const AGENT_REFERENCE: &str = "docs/backup-reference.md";
const STORES: &str = "docs/backup-stores.md";
const RESTORE: &str = "docs/restore.md";
const RECOVERY: &str = "docs/recovery-manual.md";
const UNDO: &str = "docs/undo.md";

/// Timeout for one page. A page that hangs fails with its output so far.
const TIMEOUT_SECONDS: &str = "200";

/// The commands of a section: fenced or indented blocks, in their order.
fn blocks(page: &str, title: &str) -> Vec<String> {
    let page = docs::read(page);
    let mut lines = page.lines().skip_while(|line| line.trim_start_matches('#').trim() != title);
    assert!(lines.next().is_some(), "the page has no section {title:?}");
    let mut blocks = vec![String::new()];
    let mut is_fenced = false;
    for line in lines.take_while(|line| is_not_heading(line)) {
        if line.trim_start().starts_with("```") {
            is_fenced = line.trim() == "```sh";
            blocks.push(String::new());
        } else if is_fenced || line.starts_with("    ") {
            let block = blocks.last_mut().unwrap();
            block.push_str(line.trim_start_matches("    "));
            block.push('\n');
        } else if !line.is_empty() {
            blocks.push(String::new());
        }
    }
    blocks.retain(|block| !block.trim().is_empty());
    assert!(!blocks.is_empty(), "section {title:?} has no commands");
    blocks
}

/// The runbook's first block, which defines the variables of the others.
fn runbook_variables() -> String {
    let page = docs::read(RUNBOOK);
    page.split("```sh\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap().to_owned()
}

/// Shell comments start with a single `#`, so only `##` and `###` count as headings.
fn is_not_heading(line: &str) -> bool {
    !line.starts_with("## ") && !line.starts_with("### ")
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
    let one = blocks(TUTORIAL, "One member").concat();
    let three = blocks(TUTORIAL, "Three members").concat();
    let backup = blocks(TUTORIAL, "Backup and restore").concat();
    let printed = run_in_sandbox(&format!(
        "as_one_host\nset -x\n{}\n{three}\nserving 3\n{backup}\nls /tmp/restored/member\n",
        one.replace("/tmp/q1.log &", "/tmp/q1.log &\nserving 1")
    ));
    assert!(printed.contains("greeting\nhello"), "{printed}");
    assert!(printed.contains("wal"), "{printed}");
}

/// The runbook, from certificates to recovery from one survivor. Packages are tested separately.
#[test]
#[ignore = "long"]
fn the_runbook_works() {
    let section = |title: &str| blocks(RUNBOOK, title);
    let variables = runbook_variables();
    let tls = section("Three members with TLS");
    let [certificates, settings, start, users] = &tls[..] else { panic!("{tls:#?}") };
    let change = section("Change the members");
    let [remove_and_add, promote] = &change[..] else { panic!("{change:#?}") };
    let [defragment] = &section("Compaction and defragmentation")[..] else { panic!() };
    let [upgrade] = &section("Upgrade and downgrade")[..] else { panic!() };
    let [nospace] = &blocks(TROUBLESHOOTING, "NOSPACE")[..] else { panic!() };
    let [corrupt] = &blocks(TROUBLESHOOTING, "CORRUPT")[..] else { panic!() };
    let lost = blocks(TROUBLESHOOTING, "Quorum is lost");
    let rescue = lost.iter().find(|block| block.contains("snapshot export")).unwrap();
    let remove_and_add = remove_and_add.replace("3db55e5dde322aa1", "$(id_of m2)");
    let promote = promote.replace("8a28cde904296aab", "$(id_of m2)");
    let printed = run_in_sandbox(&format!(
        "as_three_hosts\n{}\ncd /etc/quorate\n{certificates}\n\
         settings <<'SETTINGS'\n{settings}SETTINGS\n{start}\n\
         printf 'secret\\nsecret\\n' > /tmp/password\n{}\n\
         put_keys\nkill_member m2\n{remove_and_add}\nstart_added m2\n{promote}\n\
         {defragment}\n{upgrade}\n{nospace}\n{corrupt}\n\
         kill_member m2\nkill_member m3\nkill_member m1\ncd /tmp\n{rescue}\n\
         start_rescued\nETCDCTL_ENDPOINTS=https://10.0.0.1:2379 quorate ctl get some --prefix --keys-only | grep -c some\n",
        variables,
        users.replace("user add root ", "user add root < /tmp/password "),
    ));
    assert!(printed.trim_end().ends_with("20"), "{printed}");
}

/// The first command block of a section.
fn first_block(page: &str, title: &str) -> String {
    blocks(page, title).remove(0)
}

/// All commands in a section of the backup guide. The sandbox runs as root, and `sudo` would drop its variables.
fn backup_guide(title: &str) -> String {
    let blocks = shell_blocks(&docs::read(BACKUPS), title);
    blocks.iter().map(|block| block.commands.replace("sudo ", "")).collect()
}

/// The backup manual, from the first backup to the recovery of a cluster that has lost all members but one directory.
#[test]
#[ignore = "long"]
fn the_backup_manual_works() {
    let tls = blocks(RUNBOOK, "Three members with TLS");
    let [certificates, settings, start, _] = &tls[..] else { panic!("{tls:#?}") };
    let first = first_block(AGENT_REFERENCE, "Configure the agent without setup");
    let config = first_block(AGENT_REFERENCE, "Use a config file");
    let several = first_block(STORES, "Use several stores");
    let encryption = first_block(STORES, "Encrypt backups");
    // A store with an encrypted backup refuses the unencrypted ones of the other examples.
    let encryption = format!("(\nexport QUORATE_BACKUP_STORE=/mnt/encrypted\n{encryption}\n)");
    let schedule = first_block(AGENT_REFERENCE, "Run the service");
    let prune = backup_guide("Set retention");
    let check = backup_guide("Monitor backups");
    let drill = backup_guide("Verify backups and run drills");
    let restore = first_block(RESTORE, "Restore a cluster");
    let point_in_time = first_block(RESTORE, "Restore to a point in time");
    let undo = ["Find the change", "Look at the earlier state", "Restore the keys"];
    let undo = undo.map(|title| first_block(UNDO, title)).concat();
    let recover = first_block(RECOVERY, "Run the recovery");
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
        "as_three_hosts\n{}\n{}\ncd /etc/quorate\n{certificates}\n\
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
