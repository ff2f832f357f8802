//! `kubectl quorate`, run where the pods' names do not resolve.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use testbed::{Leaf, Pki, output, repository, wait_for};

use crate::distance::distant_api_server;
use crate::release::backup_values;
use crate::{Namespace, Node, Release, Server, in_parallel};

#[test]
#[ignore = "long"]
fn works_with_every_kind_of_cluster() -> Result<()> {
    let node = Node::start(&[Server::Etcd36])?;
    import_busybox(&node)?;
    in_parallel(&["plain", "bitnami", "kubeadm", "rke2", "chart", "backups"], |&name| {
        if name == "chart" {
            return chart(Release::install(&node, name, Server::Etcd36, json!({}))?);
        }
        if name == "backups" {
            let values = json!({"replicaCount": 1, "backup": backup_values(&node, name)});
            return backups(Release::install(&node, name, Server::Quorate, values)?);
        }
        let laptop = node.namespace(name)?;
        laptop.kubectl(&format!("label namespace {name} pod-security.kubernetes.io/enforce-"))?;
        let result = match name {
            "plain" => plain(&laptop),
            "bitnami" => bitnami(&laptop),
            "rke2" => rke2(&laptop),
            _ => kubeadm(&laptop),
        };
        result.inspect_err(|_| laptop.print_state())
    })?;
    several_clusters(&node.namespace("empty")?)
}

fn plain(laptop: &Namespace<'_>) -> Result<()> {
    install_plain(laptop)?;
    wait_for("the members", || expect(laptop, "kubectl quorate endpoint health", 0, "etcd-2"))?;
    expect(laptop, "printf 'from stdin' | kubectl quorate put /a/b", 0, "OK")?;
    expect(laptop, "ETCDCTL_CERT=other kubectl quorate get /a/b -n plain", 0, "from stdin")?;
    expect(laptop, "kubectl quorate lock l -- sh -c 'exit 42'", 42, "")?;
    expect(laptop, "kubectl quorate du", 0, "/a/")?;
    // Without an agent, the cluster's own history is enough.
    expect(laptop, "kubectl quorate ctl del /a/b", 0, "1")?;
    let list = "QUORATE_BACKUP_LOCAL=true kubectl quorate history /a/ --live --deletions";
    let history = expect(laptop, list, 0, "deleted")?;
    let undo = history.lines().find_map(|line| line.trim().strip_prefix("undo: "));
    expect(laptop, &format!("{} --yes", undo.context("no command")?), 0, "Wrote 1 key")?;
    expect(laptop, "kubectl quorate defrag --cluster --guarded", 0, "etcd-2")?;
    // This name leads to the same pod, but is not in its certificate.
    let other_name = "kubectl quorate get a --endpoints https://etcd-0.etcd:2379 || exit 9";
    expect(laptop, other_name, 9, "not valid for name")?;
    let inside = || shell(laptop, "kubectl exec inside -- quorate doctor -w json");
    same_diagnosis(laptop, "", inside, "healthy")?;
    same_diagnosis(laptop, &distant_api_server(laptop.node)?, inside, "healthy")?;
    dashboard(laptop)?;

    laptop.kubectl("scale statefulset etcd --replicas 2")?;
    laptop.kubectl("wait --for=delete pod/etcd-2 --timeout=2m")?;
    same_diagnosis(laptop, "", inside, "warning")?;
    let report = expect(laptop, "kubectl quorate doctor", 1, "etcd-2")?;
    let fix = report.lines().find(|line| line.contains(" repair ")).context("no fix")?;
    ensure!(fix.trim().starts_with("kubectl quorate -n plain sts/etcd repair "), "{fix}");
    expect(laptop, &fix.replace("--guarded", "--dry-run"), 0, "Nothing was changed")?;
    expect(laptop, "kubectl quorate backup stauts", 1, "unknown command \"stauts\"")?;
    ensure!(!laptop.dir.join("stauts").exists(), "a mistyped command has saved a snapshot");
    expect(laptop, "kubectl quorate snapshot save etcd.db", 0, "Snapshot saved")?;
    expect(laptop, "kubectl quorate backup get /a/b --from-file etcd.db", 0, "from stdin")?;
    expect(laptop, "quorate ctl snapshot restore etcd.db --data-dir restored", 0, "").map(drop)
}

fn install_plain(laptop: &Namespace<'_>) -> Result<()> {
    let pki = Pki::new(&laptop.node.lab.dir().join("plain-pki"))?;
    let server = pki.issue(&Leaf {
        file: "server",
        common_name: "etcd",
        names: &["*.etcd.plain.svc.cluster.local"],
        serves: true,
        calls: false,
        is_expired: false,
    })?;
    for (name, pair) in [("etcd-server", server), ("etcd-client", pki.client("me")?)] {
        let files = [("ca.crt", pki.ca()), ("tls.crt", pair.cert), ("tls.key", pair.key)];
        let files = files.map(|(key, path)| format!("--from-file={key}={}", path.display()));
        let create = format!("create secret generic {name} --type=kubernetes.io/tls");
        laptop.kubectl(&format!("{create} {}", files.join(" ")))?;
    }
    laptop.apply(include_str!("../manifests/plain.yaml"))?;
    wait_for("the service account", || laptop.apply(include_str!("../manifests/inside.yaml")))?;
    laptop.kubectl("rollout status statefulset/etcd --timeout=5m").map(drop)
}

/// The dashboard follows a pod that goes away and is replaced, and survives the end of kubectl.
fn dashboard(laptop: &Namespace<'_>) -> Result<()> {
    let tmux = |words: &str| output(&mut shell(laptop, &format!("tmux -u -S tmux {words}")));
    let shows = |wanted: &str, followers: usize| {
        wait_for(wanted, || {
            let screen = tmux("capture-pane -p")?;
            let rows = screen.lines().filter(|row| row.contains(" follower "));
            ensure!(screen.contains(wanted) && rows.count() == followers, "{screen}");
            Ok(screen)
        })
    };
    tmux("new-session -d -x 130 -y 35 timeout --foreground 400 kubectl quorate")?;
    shows("3 of 3", 2)?;
    has_no_secret(laptop, "PRIVATE KEY")?;
    let tunnels = tunnels(laptop)?;
    ensure!(tunnels.len() == 6, "a client and a peer port for each member: {tunnels:?}");
    tunnels.into_iter().try_for_each(|pid| kill_process(pid, Signal::KILL))?;
    laptop.kubectl("scale statefulset etcd --replicas 2")?;
    shows("2 of 3", 1)?;
    laptop.kubectl("scale statefulset etcd --replicas 3")?;
    println!("{}", shows("3 of 3", 2)?);
    tmux("send-keys q")?;
    leaves_nothing(laptop)
}

fn bitnami(laptop: &Namespace<'_>) -> Result<()> {
    laptop.apply(include_str!("../manifests/bitnami.yaml"))?;
    fs::remove_file(laptop.dir.join("manifest.yaml"))?;
    laptop.kubectl("rollout status statefulset/r-etcd --timeout=5m")?;
    wait_for("the members", || expect(laptop, "kubectl quorate endpoint health", 0, "r-etcd-2"))?;
    let enable = "echo 's3cret: $HOME' | kubectl quorate user add root --interactive=false &&
        kubectl quorate auth enable && kubectl quorate put a b";
    expect(laptop, enable, 0, "OK")?;
    expect(laptop, "ETCDCTL_PASSWORD_FILE=other kubectl quorate get a", 0, "a\nb")?;
    expect(laptop, "! kubectl quorate get a --user root:wrong", 0, "authentication failed")?;
    expect(laptop, "kubectl quorate endpoint status --cluster", 0, "http://r-etcd.bitnami.svc")?;
    wait_for("a healthy cluster", || expect(laptop, "kubectl quorate doctor", 0, "HEALTHY"))?;

    // A user with permissions in only this namespace gets them one by one.
    for (role, rule, code, wanted) in [
        ("pods", "get,list --resource=pods", 1, "cannot read secret/r-etcd"),
        ("secret", "get --resource=secrets --resource-name=r-etcd", 1, "pods/portforward"),
        ("tunnel", "create --resource=pods/portforward", 0, "a\nb"),
    ] {
        laptop.kubectl(&format!("create role {role} --verb={rule}"))?;
        laptop.kubectl(&format!("create rolebinding {role} --role={role} --user=dev"))?;
        expect(laptop, "kubectl quorate --as dev get a", code, wanted)?;
    }
    expect(laptop, "kubectl quorate --as dev -A doctor", 3, "namespace with -n")?;

    for signal in [Signal::TERM, Signal::KILL] {
        let mut plugin = shell(laptop, "exec kubectl quorate watch a --rev 1 > events").spawn()?;
        let event = || output(&mut shell(laptop, "grep PUT events && rm events"));
        let checked = wait_for("the event", event).and_then(|_| {
            ensure!(tunnels(laptop)?.len() == 3, "one tunnel for each member");
            has_no_secret(laptop, "s3cret")
        });
        kill_process(Pid::from_child(&plugin), signal)?;
        plugin.wait()?;
        checked?;
        leaves_nothing(laptop)?;
    }
    Ok(())
}

/// The image of the temporary pod that reads a node's files.
fn import_busybox(node: &Node) -> Result<String> {
    node.host().run(
        "mkdir -p /tmp/root/usr/local/bin && ln -s busybox /tmp/root/usr/local/bin/sh &&
         ln -s busybox /tmp/root/usr/local/bin/sleep &&
         IMAGE_ROOT=/tmp/root bash /opt/lab/image.sh busybox:1 /tmp/busybox.tar /bin/busybox &&
         ctr --namespace k8s.io images import /tmp/busybox.tar &&
         ctr --namespace k8s.io images tag localhost/busybox:1 docker.io/library/busybox:1.37",
    )
}

fn rke2(laptop: &Namespace<'_>) -> Result<()> {
    let directory = laptop.node.lab.dir().join("shared/rke2");
    let leaf = Leaf { file: "server", names: &["cp1", "127.0.0.1"], ..Leaf::default() };
    Pki::new(&directory)?.issue(&leaf)?;
    let file = |name| format!("/server/tls/etcd/server-{name}");
    let config = json!({
        "data-dir": "/server/db/etcd",
        "listen-client-urls": "https://0.0.0.0:2379",
        "advertise-client-urls": "https://cp1:2379",
        "client-transport-security": {
            "cert-file": file("client.crt"), "key-file": file("client.key"),
            "trusted-ca-file": file("ca.crt"), "client-cert-auth": true,
        },
    });
    fs::create_dir(directory.join("db"))?;
    fs::write(directory.join("db/config"), config.to_string())?;
    wait_for("the service account", || laptop.apply(include_str!("../manifests/rke2.yaml")))?;
    wait_for("the member", || expect(laptop, "kubectl quorate put a b", 0, "temporary pod"))?;
    expect(laptop, "kubectl quorate doctor | head -n 1", 0, "1 of 1")?;

    // Nothing shows where another distribution keeps its certificates.
    laptop.kubectl("annotate pod etcd-cp1 etcd.k3s.io/initial-")?;
    expect(laptop, "! kubectl quorate get a", 0, "cannot read the config file")?;
    let own =
        "--cacert $d/ca.pem --cert $d/server.pem --key $d/server.key --insecure-skip-tls-verify";
    expect(laptop, &format!("d={}; kubectl quorate get a {own}", directory.display()), 0, "a\nb")?;
    laptop.kubectl("delete pod etcd-cp1").map(drop)
}

fn kubeadm(laptop: &Namespace<'_>) -> Result<()> {
    let plugin = "kubectl quorate -n kube-system";
    wait_for("the static pod", || expect(laptop, &format!("{plugin} du"), 0, "temporary pod"))?;
    expect(laptop, &format!("{plugin} --image localhost/etcd:3.6 du"), 1, "cannot pull or run")?;
    let pods = laptop.kubectl("get pods -n kube-system")?;
    ensure!(!pods.contains("kubectl-quorate"), "{pods}");

    let agent = fs::read_to_string(repository().join("packaging/kubernetes/backup-agent.yaml"))?;
    let name = "quorate-backup-agent -n kube-system";
    let store = "--from-literal=QUORATE_BACKUP_STORE=/tmp/backups";
    laptop.kubectl(&format!("create configmap {name} {store}"))?;
    let keys = "--from-literal=s3-access-key-id=id --from-literal=s3-secret-access-key=secret";
    laptop.kubectl(&format!("create secret generic {name} {keys}"))?;
    let image = concat!("quorate-tools:", env!("CARGO_PKG_VERSION"));
    laptop.apply(&agent.replace(image, Server::Quorate.image()))?;
    let inside = format!("kubectl exec daemonset/{name} -- quorate doctor -w json");
    same_diagnosis(laptop, "-n kube-system", || shell(laptop, &inside), "healthy")?;
    let save = format!("umask 0; {plugin} snapshot save etcd.db");
    let saved = expect(laptop, &save, 0, "Snapshot saved")?;
    ensure!(!saved.contains("temporary pod"), "the DaemonSet has the files");
    expect(laptop, "ls -l etcd.db", 0, "-rw-------")?;
    expect(laptop, &format!("{plugin} doctor"), 0, "HEALTHY").map(drop)
}

fn chart(release: Release<'_>) -> Result<()> {
    let laptop = &release.namespace;
    let inside = || shell(laptop, "kubectl exec db-0 -c agent -- quorate doctor -w json");
    same_diagnosis(laptop, "", inside, "healthy")?;
    for (pod, verdict, code, fix) in [
        (2, "warning", 1, "kubectl -n chart describe pod db-2"),
        // The pods are gone, but nothing shows that their data is.
        (1, "critical", 2, "sts/db recover"),
    ] {
        release.take_down(pod)?;
        same_diagnosis(laptop, "", inside, verdict)?;
        let report = expect(laptop, "kubectl quorate doctor -v", code, "")?;
        let report = Vec::from_iter(report.split_whitespace()).join(" ");
        ensure!(report.contains(fix), "{report}");
        ensure!(report.contains("delete pvc/") == (pod == 2), "only with quorum: {report}");
        for wrong in ["quorate-backup-agent", " repair "] {
            ensure!(!report.contains(wrong), "{wrong} in {report}");
        }
        let without_plugin = report.replace("kubectl quorate", "");
        for command in ["backup", "ctl", "doctor", "recover", "rejoin"] {
            ensure!(!without_plugin.contains(&format!("quorate {command}")), "{report}");
        }
    }
    release.finish();
    Ok(())
}

fn backups(mut release: Release<'_>) -> Result<()> {
    let doctor = |release: &Release<'_>, wanted| {
        let run = |tool| {
            expect(&release.namespace, &format!("{tool} doctor -v | tr -s ' \n' ' '"), 0, wanted)
        };
        wait_for(wanted, || run("kubectl exec db-0 -c agent -- quorate"))?;
        run("kubectl quorate")
    };
    doctor(&release, "the last backup is")?;
    let laptop = &release.namespace;
    expect(laptop, "kubectl quorate put /a 1 && kubectl quorate backup now", 0, " stored")?;
    expect(laptop, "kubectl quorate backup drill", 0, "passed")?;
    expect(laptop, "kubectl quorate del /a", 0, "")?;
    let history = expect(laptop, "kubectl quorate history /a --live", 0, "deleted")?;
    let undo = history.lines().find_map(|line| line.trim().strip_prefix("undo: "));
    expect(laptop, &format!("{} --yes", undo.context("no command")?), 0, "Wrote 1 key")?;
    release.roll_out(json!({"backup": {"store": "s3://no-such-bucket"}}))?;
    let fix = "kubectl quorate -n backups sts/db backup status";
    doctor(&release, fix)?;
    wait_for("the cause", || expect(&release.namespace, &format!("! {fix}"), 0, "no-such-bucket"))?;
    release.finish();
    Ok(())
}

fn several_clusters(laptop: &Namespace<'_>) -> Result<()> {
    let list = expect(laptop, "kubectl quorate doctor", 3, "-n kube-system static/etcd")?;
    let row = list.lines().find(|row| row.contains("bitnami")).context("not listed")?;
    expect(laptop, &row.replace('#', "get a #"), 0, "a\nb")?;
    expect(laptop, "kubectl quorate pod/r-etcd-1 get a", 0, "in namespace bitnami")?;
    expect(laptop, "kubectl quorate -l app=etcd del /a/b", 1, "in another namespace")?;
    expect(laptop, "kubectl quorate -A -l app=etcd get /a/b", 0, "from stdin").map(drop)
}

/// The laptop's directory is the home, the working and the temporary directory.
pub fn shell(laptop: &Namespace<'_>, script: &str) -> Command {
    let mut command = laptop.command("sh");
    command.env("TMPDIR", &laptop.dir).args(["-c", script]);
    command
}

pub fn expect(laptop: &Namespace<'_>, script: &str, code: i32, wanted: &str) -> Result<String> {
    let ran = shell(laptop, script).output()?;
    let text = String::from_utf8([ran.stderr, ran.stdout].concat())?;
    println!("{} $ {script}\n{text}", laptop.name);
    let status = ran.status;
    ensure!(status.code() == Some(code) && text.contains(wanted), "{script}: {status}\n{text}");
    Ok(text)
}

/// Waits for `verdict` inside the cluster. The plugin must then agree at its first attempt.
fn same_diagnosis(
    laptop: &Namespace<'_>,
    flags: &str,
    inside: impl Fn() -> Command,
    verdict: &str,
) -> Result<()> {
    let diagnose = |mut doctor: Command| {
        let ran = doctor.output()?;
        let report: Value = serde_json::from_slice(&ran.stdout).context(format!("{ran:?}"))?;
        println!("{}: {}, not checked: {}", laptop.name, report["findings"], report["not_checked"]);
        let list = |name: &str| report[name].as_array().into_iter().flatten();
        let problems = list("findings").filter(|finding| finding["severity"] != "info");
        // Only the plugin can examine the pods.
        let problems = problems.filter(|finding| finding["rule"] != "local-member");
        let problems = Vec::from_iter(problems.map(|finding| &finding["title"]));
        let is_compared = list("passed").any(|passed| passed["rule"] == "consistency");
        anyhow::Ok(json!([report["verdict"], ran.status.code(), problems, is_compared]))
    };
    let expected = wait_for(verdict, || {
        let found = diagnose(inside())?;
        ensure!(found[0] == verdict && found == diagnose(inside())?, "{found}");
        Ok(found)
    })?;
    let found = diagnose(shell(laptop, &format!("kubectl quorate {flags} doctor -w json")))?;
    ensure!(found == expected, "{found} on the laptop, but {expected} inside");
    Ok(())
}

/// The plugin's processes and their command lines, identified by this laptop's `TMPDIR`.
fn processes(laptop: &Namespace<'_>) -> Result<Vec<(Pid, String)>> {
    let mark = format!("TMPDIR={}\0", laptop.dir.display());
    let own = fs::read_dir("/proc")?.flatten().filter_map(|entry| {
        let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
        let read = |name| fs::read_to_string(entry.path().join(name)).ok();
        let line = read("cmdline").filter(|line| line.contains("quorate") || is_tunnel(line))?;
        read("environ")?.contains(&mark).then_some((pid, line))
    });
    Ok(own.collect())
}

fn is_tunnel(command_line: &str) -> bool {
    command_line.contains("\0port-forward\0")
}

fn tunnels(laptop: &Namespace<'_>) -> Result<Vec<Pid>> {
    let all = processes(laptop)?.into_iter();
    Ok(all.filter_map(|(pid, line)| is_tunnel(&line).then_some(pid)).collect())
}

fn socket_dir(laptop: &Namespace<'_>) -> Result<Option<fs::DirEntry>> {
    let mut entries = fs::read_dir(&laptop.dir)?.flatten();
    Ok(entries.find(|entry| entry.file_name().to_string_lossy().starts_with("quorate-")))
}

/// Checks the files and arguments while the plugin runs.
fn has_no_secret(laptop: &Namespace<'_>, secret: &str) -> Result<()> {
    let mode = socket_dir(laptop)?.context("no socket")?.metadata()?.permissions().mode();
    ensure!(mode & 0o777 == 0o700, "others can reach the socket: {mode:o}");
    ensure!(processes(laptop)?.iter().all(|(_, line)| !line.contains(secret)), "in an argument");
    expect(laptop, &format!("grep --recursive --files-with-matches '{secret}' ."), 1, "").map(drop)
}

fn leaves_nothing(laptop: &Namespace<'_>) -> Result<()> {
    wait_for("the tunnels to end", || {
        let left = processes(laptop)?;
        ensure!(left.is_empty() && socket_dir(laptop)?.is_none(), "{left:?}");
        Ok(())
    })
}
