//! Follows the advice for an alarm literally, in clusters with a learner or with a voter that is down.

use quorate_cluster::findings::Remedy;
use quorate_cluster::plan::script;
use quorate_observe::Role;
use testbed::{free_url, programs};

use super::corrupt::add_learner;
use super::*;

const QUOTA: u64 = 8 << 20;
const DISARM: Operation = Operation::Disarm { member: None };

/// The commands of the remedy whose title contains `title`.
fn commands(finding: &Finding, title: &str) -> String {
    let is_offered =
        |remedy: &&Remedy| remedy.title.to_string().contains(title) && !remedy.commands.is_empty();
    let remedy = finding.remedies.iter().find(is_offered);
    script(&remedy.unwrap_or_else(|| panic!("no {title}: {finding:#?}")).commands)
}

/// The servers reject membership changes until the members have been connected for a while.
fn change_membership(command: &str) {
    shell(&format!("for _ in $(seq 60); do {command} && exit; sleep 0.5; done; false"));
}

/// Starts `n_voters` voters and the learner `n4`. The client's endpoint is the first voter.
async fn with_learner(server: &Path, n_voters: usize) -> (Cluster, Client, MemberId) {
    let quota = format!("--quota-backend-bytes={QUOTA}");
    let flags = [&quota, "--nospace-disarm-after=0"];
    let mut cluster =
        start(server, n_voters, &flags[..1 + usize::from(server == programs::server())]);
    let client = Client::connect(Config::new([cluster.endpoint(0)])).await.expect("an endpoint");
    let peer = free_url();
    let initial = add_learner(&cluster, &peer);
    cluster.join(server, "n4", &peer, &initial);
    let snapshot = settled(&client).await;
    let learner = learner_of(&snapshot);
    (cluster, client, learner)
}

/// Fills the quota of every member with history.
async fn fill(client: &Client) {
    while !has_alarm(&*poll(client).await) {
        // etcd's files differ by a few values' worth of free pages, so the values must be small.
        while put(client, "same", vec![7; 50_000]).await.is_ok() {}
    }
    let is_full =
        |member: &MemberSnapshot| member.db_size.known().is_some_and(|&size| size > QUOTA / 10 * 9);
    until(client, |snapshot| snapshot.members.iter().all(is_full)).await;
}

/// Returns the cluster with NOSPACE, a full learner and `n3` down, and the finding for the alarm.
async fn full_with_a_voter_down(server: &Path) -> (Cluster, Client, Finding) {
    let (mut cluster, client, _) = with_learner(server, 3).await;
    fill(&client).await;
    cluster.stop(2);
    let is_down = |snapshot: &ClusterSnapshot| {
        let is_settled = |m: &MemberSnapshot| match m.name.as_str() {
            "n3" => m.state.is_removable(),
            _ => m.role.known().is_some_and(|role| *role != Role::Leaderless),
        };
        snapshot.is_serving.known() == Some(&true) && snapshot.members.iter().all(is_settled)
    };
    let alarm = finding(&*until(&client, is_down).await, "alarm");
    (cluster, client, alarm)
}

async fn writes_succeed(client: &Client) {
    for _ in 0..5 {
        put(client, "after", vec![7; 1000]).await.expect("writes succeed again");
    }
    assert_eq!(caught_up(client).await.alarms.known(), Some(&Vec::new()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn nospace_is_recovered_once_the_voter_is_restarted_or_removed() {
    for (server, is_lost) in both().iter().flat_map(|server| [(server, false), (server, true)]) {
        let (mut cluster, client, alarm) = full_with_a_voter_down(server).await;
        assert!(alarm.advice.starts_with("Restart n3 "), "{alarm:#?}");
        match is_lost {
            true => change_membership(&commands(&alarm, "if n3 is lost")),
            false => cluster.restart(2),
        }
        let snapshot = until_allowed(&client, &Operation::RecoverNospace).await;
        let recover = finding(&snapshot, "alarm").remedies[0].act.clone().expect("a plan");
        run_on(&client, &snapshot, &recover).await.1.expect("the recovery succeeds");
        writes_succeed(&client).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn nospace_is_recovered_while_the_voter_stays_down() {
    for server in both() {
        let (_cluster, client, alarm) = full_with_a_voter_down(&server).await;
        shell(&commands(&alarm, "if you cannot wait for n3"));
        let has_room =
            |snapshot: &ClusterSnapshot| finding(snapshot, "alarm").evidence.contains("room again");
        let alarm = finding(&*until(&client, has_room).await, "alarm");
        assert!(alarm.advice.contains("(n3) may still be full"), "{alarm:#?}");
        if server != programs::server() {
            change_membership(&commands(&alarm, "remove learner n4"));
        }
        let snapshot = until_allowed(&client, &DISARM).await;
        assert_eq!(finding(&snapshot, "alarm").remedies[0].act, Some(DISARM));
        done(&client, &DISARM).await;
        writes_succeed(&client).await;
    }
}

/// Quorate's recovery keeps a full learner, which would raise the alarm as soon as it served writes.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_full_learner_is_promoted_only_once_it_has_room() {
    let (mut cluster, client, member) = with_learner(programs::server(), 1).await;
    fill(&client).await;
    done(&client, &Operation::RecoverNospace).await;
    let is_compacted = |member: &MemberSnapshot| {
        member.db_in_use.known().is_some_and(|&in_use| in_use < QUOTA / 2)
    };
    let snapshot = until(&client, |snapshot| snapshot.members.iter().all(is_compacted)).await;
    let promote = Operation::Promote { member };
    let error = plan(&snapshot, &promote).confirm().expect_err("the learner is full");
    assert!(error.to_string().contains("defrag --data-dir"), "{error}");
    assert!(finding(&snapshot, "learner").remedies.is_empty());

    cluster.stop(1);
    let dir = cluster.dir().join("n4");
    shell(&format!("quorate ctl defrag --data-dir {}", dir.display()));
    cluster.restart(1);
    let learner = finding(&*until_allowed(&client, &promote).await, "learner");
    change_membership(&commands(&learner, "promote"));
    until(&client, |snapshot| {
        snapshot.members.iter().all(|m| m.role.known() != Some(&Role::Learner))
    })
    .await;
    let promoted = Client::connect(Config::new([cluster.endpoint(1)])).await.expect("an endpoint");
    writes_succeed(&promoted).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_learner_that_corrupt_names_is_removed_before_the_disarm() {
    for server in both() {
        let (cluster, client, member) = with_learner(&server, 2).await;
        let promote = Operation::Promote { member };
        let mut before = ClusterSnapshot::clone(&*until_allowed(&client, &promote).await);
        before.at -= Duration::from_secs(60);
        let raise =
            format!(r#"{{"action":"ACTIVATE","memberID":"{}","alarm":"CORRUPT"}}"#, member.0);
        let url = format!("http://{}/v3/maintenance/alarm", cluster.endpoint(0));
        shell(&format!("curl --noproxy '*' -sSf -d '{raise}' {url}"));
        let snapshot = until(&client, has_alarm).await;
        assert!(plan(&snapshot, &promote).is_blocked() && plan(&snapshot, &DISARM).is_blocked());
        // A promotion that was planned before the alarm stops too.
        let error = run_on(&client, &before, &promote).await.1.expect_err("the data is in doubt");
        assert!(error.to_string().contains("CORRUPT alarm is active"), "{error}");
        change_membership(&commands(&finding(&snapshot, "learner"), "remove learner n4"));
        until_allowed(&client, &DISARM).await;
        done(&client, &DISARM).await;
        writes_succeed(&client).await;
    }
}

/// With one voter, the new quorum needs the learner. etcd itself would promote it.
#[tokio::test(flavor = "multi_thread")]
async fn a_learner_that_fails_after_planning_is_not_promoted() {
    for server in both() {
        for fail in
            [|cluster: &mut Cluster| cluster.pause(1), |cluster: &mut Cluster| cluster.kill(1)]
        {
            let (mut cluster, client, member) = with_learner(&server, 1).await;
            let promote = Operation::Promote { member };
            let snapshot = until_allowed(&client, &promote).await;
            fail(&mut cluster);
            let error =
                run_on(&client, &snapshot, &promote).await.1.expect_err("the learner failed");
            assert!(
                error.changed_nothing() && error.reason().starts_with("the learner"),
                "{error}"
            );
            put(&client, "k", b"v".to_vec()).await.expect("the voter still has quorum");
        }
    }
}
