//! Whatever the umask, no other account can read a file that the dashboard or its editor writes.

use std::path::Path;
use std::process::Command;

use crate::actions::{confirm, quit, type_the_name, wait_for_end};
use crate::start_in;
use crate::tmux::Terminal;
use crate::transfer::{etcd, put_all};

/// Like many editors, it leaves a backup beside the file. It fails if another account can enter their directory.
const EDITOR: &str = r#"cat "$1" > "$1~"
test -z "$(find "$(dirname "$1")" -maxdepth 0 -perm /077)" && sed -i s/hunter2/hunter3/ "$1""#;

fn find(dir: &Path, conditions: &[&str]) -> String {
    let mut find = Command::new("find");
    testbed::output(find.arg(dir).args(["-mindepth", "1"]).args(conditions)).expect("a list")
}

#[test]
fn every_file_is_private() {
    let cluster = etcd(&[]);
    put_all(&cluster, ["/app/a", "/app/b", "/other/c"].map(|key| (key, "hunter2")));
    let home = tempfile::tempdir().expect("a directory");
    let editor = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(editor.path(), EDITOR).expect("the editor");
    let terminal = Terminal::open(120, 44);
    terminal.type_line(&format!(
        "umask 0; mkdir -m 755 {0}/tmp; export TMPDIR={0}/tmp EDITOR='sh {1}'; unset VISUAL XDG_RUNTIME_DIR",
        home.path().display(),
        editor.path().display()
    ));
    let flags = format!("--write --record recording.gz --endpoints {}", cluster.endpoint(0));
    start_in(&terminal, home.path(), &flags);
    terminal.wait_for_all(&["WRITE", "1 of 1 alive"]);
    let shows = |line: &str, message: &str| {
        terminal.type_line(line);
        terminal.wait_for(message);
    };
    let act = |line: &str, answer: fn(&Terminal)| {
        terminal.type_line(line);
        answer(&terminal);
        wait_for_end(&terminal);
        terminal.press("Escape");
        terminal.wait_for("? help");
    };
    terminal.press("e");
    terminal.wait_for("saved quorate-members");
    shows(":report", "saved quorate-report");
    shows(":export /app/", "saved 2 keys");
    shows(":key /app/a", "hunter2");
    terminal.press("e");
    terminal.wait_for("saved quorate-value");
    act(":edit /app/a", confirm);
    act(":snapshot snapshot.db", confirm);
    act(":rename /app/ /new/ --prefix", type_the_name);
    act(":del /other/ --prefix", confirm);
    terminal.press("1");
    quit(&terminal);

    let files = find(home.path(), &["-type", "f"]);
    for part in ["recording.gz", "audit.jsonl", "snapshot.db", ".undo", "deleted-"] {
        assert!(files.contains(part), "no {part} in {files}");
    }
    assert_eq!(find(&home.path().join("tmp"), &[]).trim(), "");
    assert_eq!(find(home.path(), &["!", "-name", "tmp", "-perm", "/077"]).trim(), "");
}
