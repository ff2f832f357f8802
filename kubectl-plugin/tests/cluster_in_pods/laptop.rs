//! Backups of kubeadm's etcd with only a kubeconfig and the screen: `backup setup`, `restore-keys`, and a revoked key.

use std::fs;
use std::time::Duration;

use age::pq::Identity;
use age::secrecy::ExposeSecret;
use anyhow::{Context, Result, ensure};
use testbed::{Dialogue, converse, output, wait_for};

use crate::plugin::{expect, shell};
use crate::{Namespace, Node, Server};

const OBJECTS: &str = "get deployments,replicasets,services,pvc,secrets --output=custom-columns=KIND:.kind,UID:.metadata.uid,IP:.spec.clusterIP,DATA:.data";
/// As Kubernetes' manual recommends.
const CAUTIOUS_KUBERC: &str = r#"apiVersion: kubectl.config.k8s.io/v1beta1
kind: Preference
defaults: [{command: delete, options: [{name: interactive, default: "true"}]}]
"#;

#[test]
#[ignore = "long"]
fn a_deleted_namespace_comes_back_with_one_command() -> Result<()> {
    let node = Node::start(&[])?;
    let _s3 = node.lab.start_s3()?;
    let laptop = node.namespace("laptop")?;
    let shop = node.namespace("shop")?;
    shop.apply(include_str!("../manifests/shop.yaml"))?;
    set_up(&laptop).inspect_err(|_| laptop.print_state())?;
    expect(&laptop, "kubectl quorate backup status", 0, "passed")?;
    expect(&laptop, "kubectl quorate doctor -v", 0, "the last backup is")?;
    let drill = "kubectl quorate backup drill --output json | grep server_version";
    wait_for("a drill with etcd", || expect(&laptop, drill, 0, "\"3.6."))?;

    shop.kubectl("rollout status deployment/web --timeout=3m")?;
    // No backup has it.
    shop.kubectl("create secret generic late --from-literal=password=s3cret")?;
    let before = shop.kubectl(OBJECTS)?;
    laptop.kubectl("delete namespace shop --timeout=3m")?;
    let restored = at_terminal(&laptop, "kubectl quorate restore-keys -n shop", &[])?;
    ensure!(restored.code == Some(0) && restored.n_confirmations == 1, "{}", restored.screen);
    ensure!(restored.screen.contains("has a new leader"), "{}", restored.screen);

    // No event shows that Kubernetes has decided to leave the objects alone.
    std::thread::sleep(Duration::from_mins(5));
    ensure!(shop.kubectl(OBJECTS)? == before, "{}\nbut it was\n{before}", shop.kubectl(OBJECTS)?);
    shop.kubectl("rollout status deployment/web --timeout=1m")?;
    ensure!(shop.field("persistentvolumeclaims/data", "/status/phase")? == "Bound");
    Ok(())
}

/// The first round has a mistyped key. The second takes the other answers as they were.
fn set_up(laptop: &Namespace<'_>) -> Result<()> {
    let endpoint = laptop.node.lab.s3_endpoint();
    let round = |is_first: bool, secret| {
        let first = |answer| if is_first { answer } else { "" };
        [
            ("image", first(Server::Quorate.image())),
            ("Store", first("s3://backups/prod")),
            ("endpoint", first(&endpoint)),
            ("Region", ""),
            ("key ID", "id"),
            ("Secret access key", secret),
        ]
    };
    let rest = [("Encrypt", "none"), ("Webhook", ""), ("apply this", "yes")];
    let answers = [&round(true, "mistyped")[..], &round(false, "secret"), &rest].concat();
    let Dialogue { screen, code, .. } =
        at_terminal(laptop, "kubectl quorate backup setup", &answers)?;
    ensure!(code == Some(0) && !screen.contains("mistyped"), "{screen}");
    for wanted in ["HTTP 403", "A rebuild also needs", "a test restore passed", "are scheduled"] {
        ensure!(screen.contains(wanted), "no {wanted:?} in {screen}");
    }
    wait_for_the_trials_end(laptop)
}

fn wait_for_the_trials_end(laptop: &Namespace<'_>) -> Result<()> {
    wait_for("the trial's end", || {
        let left = laptop.kubectl("get pods,secrets --namespace kube-system")?;
        ensure!(!left.contains("-setup"), "{left}");
        Ok(())
    })
}

#[test]
#[ignore = "long"]
fn a_failed_setup_says_what_is_left_and_asks_again() -> Result<()> {
    let node = Node::start(&[])?;
    let endpoint = node.s3_endpoint();
    let laptop = node.namespace("laptop")?;
    laptop.kubectl("label pod kube-apiserver-node1 component- --namespace kube-system")?;
    // Each round must remove its pod and its Secret, although `kubectl delete` asks first.
    fs::create_dir_all(laptop.dir.join(".kube"))?;
    fs::write(laptop.dir.join(".kube/kuberc"), CAUTIOUS_KUBERC)?;
    laptop.kubectl("create configmap probe")?;
    expect(&laptop, "kubectl delete configmap probe", 0, "deletion is cancelled")?;
    let setup = format!(
        "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret kubectl quorate backup setup --image {} \
         --s3-endpoint {endpoint} --store s3://mistyped/prod --s3-region us-east-1 --delta-every off \
         --drill-schedule @weekly --server-binary /missing --include-certificates",
        Server::Quorate.image()
    );
    // The first round has the wrong bucket, and the second fails in its drill. The third keeps the corrected bucket,
    // whose policy has the choice of plaintext.
    let rest = |confirmation| [("Webhook", ""), ("apply this", confirmation)];
    let key = [("key ID", "")];
    let again = |store| [("image", ""), ("Store", store), ("endpoint", ""), ("Region", ""), key[0]];
    let answers = [
        &key[..],
        &again("s3://backups/prod"),
        &[("Encrypt", "none")],
        &rest("yes"),
        &again(""),
        &rest("no"),
    ]
    .concat();
    let Dialogue { screen, code, .. } = at_terminal(&laptop, &setup, &answers)?;
    ensure!(code == Some(130), "{screen}");
    let mut remaining = screen.as_str();
    for wanted in [
        "Cannot find the cluster's certificates",
        "So far, nothing was changed",
        "So far, the trial's backup stays",
        "[s3://backups/prod]",
        "Cancelled: the trial's backup stays",
    ] {
        remaining = remaining.split_once(wanted).with_context(|| format!("no {wanted:?}"))?.1;
    }
    wait_for_the_trials_end(&laptop)
}

#[test]
#[ignore = "long"]
fn every_tool_knows_the_daemon_set() -> Result<()> {
    let node = Node::start(&[])?;
    let s3 = node.lab.start_s3()?;
    let laptop = node.namespace("laptop")?;
    expect(&laptop, "kubectl quorate backup status", 1, "static/etcd backup setup")?;
    let identity = Identity::generate();
    fs::write(laptop.dir.join("age.key"), identity.to_string().expose_secret())?;
    let recipient = identity.to_public();
    let first = format!(
        "--store s3://backups/prod --s3-endpoint {} --image {} --delta-every 2s --overdue-after 5s \
         --encrypt-to {recipient} --include-certificates",
        node.lab.s3_endpoint(),
        Server::Quorate.image()
    );
    let setup = |id: &str, flags: &str| {
        format!(
            "AWS_ACCESS_KEY_ID={id} AWS_SECRET_ACCESS_KEY=secret kubectl quorate backup setup {flags}"
        )
    };
    let manifest = output(&mut shell(&laptop, &setup("the-id", &format!("{first} --dry-run"))))?;
    ensure!(manifest.contains("kind: DaemonSet") && !manifest.contains("the-id"), "{manifest}");
    fs::write(laptop.dir.join("agent.yaml"), manifest)?;
    laptop.kubectl("apply --dry-run=server --filename agent.yaml")?;
    // A DaemonSet's pods run on a cordoned node, so the trial must too.
    laptop.kubectl("cordon node1")?;
    expect(&laptop, &setup("id", &format!("{first} --yes")), 0, "runs beside 1 of 1 members")?;
    laptop.kubectl("uncordon node1")?;

    // The private key stays on the laptop.
    expect(&laptop, "! kubectl quorate backup verify latest", 0, "--identity-file")?;
    laptop.kubectl("create configmap note --from-literal=a=b")?;
    laptop.kubectl("delete configmap note")?;
    let list = "kubectl quorate history -n laptop --deletions --identity-file age.key";
    let history = wait_for("the delta", || expect(&laptop, list, 0, "configmaps/laptop/note"))?;
    let undo = history.lines().find_map(|line| line.trim().strip_prefix("undo: "));
    let undo = undo.context("no command")?;
    expect(&laptop, &format!("{undo} --yes --watch-seconds 0"), 0, "Wrote 1 key")?;
    ensure!(laptop.field("configmaps/note", "/data/a")? == "b");
    let host = node.host();
    host.run("! ls /proc/$(pgrep -f '^quorate-backup-agent run')/root/dev/shm | grep .")?;
    host.run("quorate doctor -v | grep 'the last backup is'")?;
    dashboard_shows(&laptop, "b", "any time")?;

    drop(s3);
    let _s3 = node.lab.start_s3_with_key("next")?;
    let doctor = "kubectl quorate doctor -v | tr -s ' \n' ' '";
    let report = wait_for("the warning", || expect(&laptop, doctor, 0, "rejects the key"))?;
    ensure!(report.contains("WARNING the backup agent is unhealthy"), "{report}");
    ensure!(report.contains("static/etcd backup status"), "{report}");
    dashboard_shows(&laptop, "", "backup agent is unhealthy")?;
    host.run("(quorate doctor || true) | grep 'backup agent is unhealthy'")?;
    // A restarted agent exits, and the node has no other image that can read etcd's certificates.
    laptop.kubectl("rollout restart daemonset/quorate-backup-agent --namespace kube-system")?;
    wait_for("the crash", || expect(&laptop, doctor, 0, "the agent's pod cannot run"))?;
    expect(&laptop, &setup("next", "--yes"), 0, "are scheduled")?;
    wait_for("a healthy cluster", || expect(&laptop, "kubectl quorate doctor", 0, "HEALTHY"))?;
    recover_without_the_api(&laptop)
}

fn dashboard_shows(laptop: &Namespace<'_>, keys: &str, wanted: &str) -> Result<()> {
    let tmux = |words: &str| output(&mut shell(laptop, &format!("tmux -u -S tmux {words}")));
    let shows = |wanted: &str| {
        wait_for(wanted, || {
            let screen = tmux("capture-pane -p")?;
            ensure!(screen.contains(wanted), "{screen}");
            Ok(screen)
        })
    };
    tmux("new-session -d -x 130 -y 35 timeout --foreground 200 kubectl quorate")?;
    shows("node1")?;
    tmux(&format!("send-keys '{keys}'"))?;
    println!("{}", shows(wanted)?);
    tmux("kill-server").map(drop)
}

/// The member's data is lost. Only the private key has to be named.
fn recover_without_the_api(laptop: &Namespace<'_>) -> Result<()> {
    let host = laptop.node.host();
    fs::copy(laptop.dir.join("age.key"), host.path("/root/age.key"))?;
    host.run(
        "mv /etc/kubernetes/manifests/etcd.yaml /root/
         while pgrep -x etcd > /dev/null; do sleep 0.5; done
         rm -rf /var/lib/etcd/member",
    )?;
    ensure!(laptop.kubectl("get configmap note --request-timeout=3s").is_err());
    host.run("quorate backup list 2>&1 | grep 'settings of pod quorate-backup-agent'")?;
    host.run("mv /root/etcd.yaml /etc/kubernetes/manifests/; systemctl stop kubelet")?;
    let recovered = host.run("quorate recover --yes --identity-file /root/age.key 2>&1")?;
    println!("{recovered}");
    wait_for("the API", || laptop.kubectl("get configmap note"))?;
    wait_for("the agent", || expect(laptop, "kubectl quorate backup now", 0, "")).map(drop)
}

fn at_terminal(laptop: &Namespace<'_>, line: &str, answers: &[(&str, &str)]) -> Result<Dialogue> {
    let script = format!("stty columns 160 rows 50; {line}");
    let mut terminal = laptop.command("script");
    terminal.env("TERM", "xterm").args(["--quiet", "--return", "--command", &script, "/dev/null"]);
    let dialogue = converse(&mut terminal, 160, answers)?;
    println!("$ {line}\n{}", dialogue.screen);
    Ok(dialogue)
}
