import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Election;
import io.etcd.jetcd.Lease;
import io.etcd.jetcd.Lock;
import io.etcd.jetcd.election.LeaderResponse;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;

/** The Lock and Election services. */
final class LocksAndElections {
    static final Suite.Checks CHECKS = new Suite.Checks()
        .with("lock/held", LocksAndElections::held)
        .with("lock/counts", LocksAndElections::counts)
        .with("election/whole", LocksAndElections::election);

    private LocksAndElections() {}

    private static String held(Suite suite) throws Exception {
        Lock lock = suite.client.getLockClient();
        Lease lease = suite.client.getLeaseClient();
        long one = Suite.got(lease.grant(600)).getID();
        long two = Suite.got(lease.grant(600)).getID();
        ByteSequence first = Suite.got(lock.lock(Suite.bytes("lh"), one)).getKey();
        var waiting = lock.lock(Suite.bytes("lh"), two);
        Thread.sleep(200);
        boolean isEarly = waiting.isDone();
        // The lock passes to the next waiter when the holder's lease ends.
        Suite.got(lease.revoke(one));
        ByteSequence second = Suite.got(waiting).getKey();
        Suite.got(lock.unlock(second));
        String dead = Suite.refused(lock.lock(Suite.bytes("lh"), one));
        return Suite.text(first).startsWith("lh/") + " " + isEarly + " " + suite.getAll("lh/").getCount() + "; " + dead;
    }

    /** Five workers increment a counter under one lock. No increment may be lost. */
    private static String counts(Suite suite) throws Exception {
        suite.put("lc", "0");
        List<CompletableFuture<Void>> programs = new ArrayList<>();
        for (int n = 0; n < 5; n++) {
            CompletableFuture<Void> program = new CompletableFuture<>();
            programs.add(program);
            new Thread(() -> {
                try {
                    long lease = Suite.got(suite.client.getLeaseClient().grant(600)).getID();
                    ByteSequence key = Suite.got(suite.client.getLockClient().lock(Suite.bytes("counting"), lease)).getKey();
                    suite.put("lc", String.valueOf(Integer.parseInt(suite.get("lc")) + 1));
                    Suite.got(suite.client.getLockClient().unlock(key));
                    program.complete(null);
                } catch (Exception why) {
                    program.completeExceptionally(why);
                }
            }).start();
        }
        for (CompletableFuture<Void> program : programs) {
            Suite.got(program);
        }
        return suite.get("lc");
    }

    private static String election(Suite suite) throws Exception {
        Election election = suite.client.getElectionClient();
        ByteSequence name = Suite.bytes("el");
        long one = Suite.got(suite.client.getLeaseClient().grant(600)).getID();
        long two = Suite.got(suite.client.getLeaseClient().grant(600)).getID();
        String nobody = Suite.refused(election.leader(name));
        var leader = Suite.got(election.campaign(name, one, Suite.bytes("one"))).getLeader();
        Suite.want("lease", leader.getLease(), one);
        BlockingQueue<String> seen = new LinkedBlockingQueue<>();
        election.observe(name, new Election.Listener() {
            @Override
            public void onNext(LeaderResponse answer) {
                seen.add(Suite.text(answer.getKv().getValue()));
            }

            @Override
            public void onError(Throwable why) {
                seen.add(Suite.reason(why));
            }

            @Override
            public void onCompleted() {
                seen.add("completed");
            }
        });
        List<String> summary = new ArrayList<>(List.of(Suite.next(seen)));
        Suite.got(election.proclaim(leader, Suite.bytes("one again")));
        summary.add(Suite.next(seen));
        var waiting = election.campaign(name, two, Suite.bytes("two"));
        Suite.got(election.resign(leader));
        var second = Suite.got(waiting).getLeader();
        summary.add(Suite.next(seen));
        String late = Suite.refused(election.proclaim(leader, Suite.bytes("late")));
        Suite.got(election.resign(second));
        return nobody + "; " + summary + "; " + late;
    }
}
