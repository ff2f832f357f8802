//! Whatever the umask, no other account can read a file that the dashboard or its editor writes.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

use testbed::temporary::Cluster;

use crate::actions::{confirm, quit, type_the_name, wait_for_end};
use crate::scene::Scene;
use crate::tmux::Terminal;

/// Like many editors, it leaves a backup beside the file. It fails if another account can enter their directory.
const EDITOR: &str = r#"cat "$1" > "$1~"
test -z "$(find "$(dirname "$1")" -maxdepth 0 -perm /077)" && sed -i s/hunter2/hunter3/ "$1""#;

fn find(dir: &Path, conditions: &[&str]) -> String {
    let mut find = Command::new("find");
    testbed::output(find.arg(dir).args(["-mindepth", "1"]).args(conditions)).expect("a list")
}

#[test]
fn every_file_is_private() {
    let scene = Scene::new(Cluster::start(1), 120, 44);
    scene.put_all(["/app/a", "/app/b", "/other/c"].map(|key| (key, "hunter2")));
    let editor = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(editor.path(), EDITOR).expect("the editor");
    scene.type_line(&format!(
        "umask 0; mkdir -m 755 {0}/tmp; export TMPDIR={0}/tmp EDITOR='sh {1}'; unset VISUAL XDG_RUNTIME_DIR",
        scene.home().display(),
        editor.path().display()
    ));
    scene.connect("--write --record recording.gz");
    scene.wait_for("WRITE");
    let act = |line: &str, answer: fn(&Terminal)| {
        scene.type_line(line);
        answer(&scene);
        wait_for_end(&scene);
        scene.press_for("Escape", "? help");
    };
    scene.press_for("e", "saved quorate-members");
    scene.enter(":report", "saved quorate-report");
    scene.enter(":export /app/", "saved 2 keys");
    scene.enter(":key /app/a", "hunter2");
    scene.press_for("e", "saved quorate-value");
    act(":edit /app/a", confirm);
    act(":snapshot snapshot.db", confirm);
    act(":rename /app/ /new/ --prefix", type_the_name);
    act(":del /other/ --prefix", confirm);
    scene.press("1");
    quit(&scene);

    let files = find(scene.home(), &["-type", "f"]);
    for part in ["recording.gz", "audit.jsonl", "snapshot.db", ".undo", "deleted-"] {
        assert!(files.contains(part), "no {part} in {files}");
    }
    assert_eq!(find(&scene.path("tmp"), &[]).trim(), "");
    assert_eq!(find(scene.home(), &["!", "-name", "tmp", "-perm", "/077"]).trim(), "");
}

/// Only root can give a file away. For anybody else, the variables must change nothing.
#[test]
fn snapshots_and_recordings_belong_to_the_user_of_sudo() {
    let scene = Scene::new(Cluster::start(1), 120, 44);
    scene.type_line("export SUDO_UID=1234 SUDO_GID=1234");
    scene.connect("--write --record recording.gz");
    scene.wait_for("WRITE");
    scene.type_line(":snapshot snapshot.db");
    confirm(&scene);
    wait_for_end(&scene);
    let own = rustix::process::geteuid();
    let expected = if own.is_root() { 1234 } else { own.as_raw() };
    for name in ["recording.gz", "snapshot.db"] {
        assert_eq!(scene.path(name).metadata().expect(name).uid(), expected, "{name}");
    }
}
