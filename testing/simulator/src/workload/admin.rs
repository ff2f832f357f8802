//! An operator who reconfigures and maintains the cluster at the worst moments. Any of these requests may fail.

use quorate_proto::etcdserverpb::cluster_client::ClusterClient;
use quorate_proto::etcdserverpb::kv_client::KvClient;
use quorate_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_proto::etcdserverpb::{
    CompactionRequest, DefragmentRequest, Member, MemberAddRequest, MemberListRequest,
    MemberPromoteRequest, MemberRemoveRequest, MoveLeaderRequest,
};
use tonic::Status;

use crate::check::HISTORY;
use crate::cluster::{CLUSTER, Channel, Machine, call};
use crate::faults::Nemesis;
use crate::scenario::SHORT_TIMEOUT;
use crate::world::random::{between, chance, pick};
use crate::world::{self, trace};

const MEMBERS_MAX: usize = 5;

/// Compacts, defragments and transfers leadership until the future is dropped.
pub async fn maintain(nemesis: &Nemesis) {
    let cluster = CLUSTER.wait();
    loop {
        world::sleep(between(300..=2500)).await;
        let (machine, leader) =
            (cluster.any_machine(), cluster.leader().unwrap_or_else(|| cluster.any_machine()));
        nemesis.maybe_inject(pick(&[machine, leader]));
        match between(0..=4) {
            0..=1 => {
                let revision = HISTORY.lock().choose_compaction();
                let mut client = KvClient::new(Channel(machine));
                let compact = client.compact(CompactionRequest { revision, physical: chance(30) });
                run_and_trace(
                    machine,
                    format!("compact at {revision}"),
                    call(SHORT_TIMEOUT, compact),
                )
                .await;
            }
            2 => {
                let mut client = MaintenanceClient::new(Channel(machine));
                let defragment = call(SHORT_TIMEOUT, client.defragment(DefragmentRequest {}));
                run_and_trace(machine, "defragment".to_owned(), defragment).await;
            }
            _ => {
                let mut client = MaintenanceClient::new(Channel(leader));
                let transfer =
                    client.move_leader(MoveLeaderRequest { target_id: machine.member_id });
                run_and_trace(
                    leader,
                    format!("move-leader to m{}", machine.number),
                    call(SHORT_TIMEOUT, transfer),
                )
                .await;
            }
        }
    }
}

/// Adds and removes members to reach a random cluster size, then picks the next size. Runs until the future is dropped.
pub async fn reconfigure(nemesis: &Nemesis) {
    let mut target_size = 1;
    loop {
        world::sleep(between(20..=600)).await;
        let machine = CLUSTER.wait().any_machine();
        let mut client = ClusterClient::new(Channel(machine));
        let list =
            call(SHORT_TIMEOUT, client.member_list(MemberListRequest { linearizable: true }));
        let Ok(members) = list.await.map(|list| list.members) else { continue };
        while members.len() == target_size {
            target_size = pick(&[1, 1, 2, 3, 4, MEMBERS_MAX]);
        }
        if let Some(learner) = members.iter().find(|member| member.is_learner && chance(70)) {
            nemesis.maybe_inject(CLUSTER.wait().any_machine());
            let promote = client.member_promote(MemberPromoteRequest { id: learner.id });
            run_and_trace(
                machine,
                format!("promote {:x}", learner.id),
                call(SHORT_TIMEOUT, promote),
            )
            .await;
        } else if members.len() < target_size {
            nemesis.maybe_inject(CLUSTER.wait().any_machine());
            let (urls, is_learner) =
                (vec![format!("http://added-at-{}:2380", world::now())], chance(40));
            let add = client.member_add(MemberAddRequest { peer_ur_ls: urls, is_learner });
            let what = if is_learner { "add a learner" } else { "add a voter" };
            run_and_trace(machine, what.to_owned(), call(SHORT_TIMEOUT, add)).await;
        } else {
            remove(machine, &members, nemesis).await;
        }
    }
}

async fn remove(through: &'static Machine, members: &[Member], nemesis: &Nemesis) {
    let leader = CLUSTER.wait().leader().filter(|_| chance(50));
    let id = leader.map_or_else(|| pick(members).id, |leader| leader.member_id);
    if let Some(removed) = CLUSTER.wait().machine(id) {
        nemesis.maybe_inject(removed);
    }
    let mut client = ClusterClient::new(Channel(through));
    let remove = client.member_remove(MemberRemoveRequest { id });
    run_and_trace(through, format!("remove {id:x}"), call(SHORT_TIMEOUT, remove)).await;
}

async fn run_and_trace<T>(
    machine: &Machine,
    what: String,
    request: impl Future<Output = Result<T, Status>>,
) {
    trace::milestone(format!("operator: {what}, on m{}", machine.number));
    let outcome = request.await.map(drop).map_err(|status| status.message().to_owned());
    trace::milestone(format!("operator: {what} -> {outcome:?}"));
}
