import io.etcd.jetcd.Client;
import io.etcd.jetcd.Watch;
import io.etcd.jetcd.lease.LeaseKeepAliveResponse;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.support.CloseableClient;
import io.etcd.jetcd.support.Observers;
import io.etcd.jetcd.watch.WatchEvent;
import io.etcd.jetcd.watch.WatchResponse;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/**
 * Kills each member in turn with SIGKILL and restarts it. The watch must resume without gaps or duplicates, the lease must
 * survive, and writes must continue.
 */
final class Kill {
    static final Suite.Checks CHECKS = new Suite.Checks().with("kill/every-member", Kill::everyMember);

    private Kill() {}

    private static String everyMember(Suite suite) throws Exception {
        Client client = suite.connect(suite.endpoints, "machine");
        long base = suite.revision();
        long lease = Suite.got(client.getLeaseClient().grant(10)).getID();
        var observer = Observers.<LeaseKeepAliveResponse>observer(answer -> {});
        int next = 0;
        try (CloseableClient keeper = client.getLeaseClient().keepAlive(lease, observer);
            Followed followed = new Followed(client.getWatchClient(), base + 1)) {
            for (String url : suite.endpoints) {
                write(client, lease, next, next + 10);
                suite.ask("kill " + url);
                write(client, lease, next + 10, next + 20);
                for (int end = next + 20; next < end; next++) {
                    Suite.want("event", Suite.text(Suite.next(followed.queue).getKeyValue().getKey()), name(next));
                }
                suite.ask("start " + url);
            }
        }
        Suite.got(client.getLeaseClient().revoke(lease));
        return next + " without a gap, " + suite.getAll("kill/").getCount() + " left";
    }

    /**
     * A watch that reopens itself when jetcd gives up. This happens with any server if the connection closes during a write:
     * gRPC then reports UNKNOWN, and jetcd resumes only after UNAVAILABLE and INTERNAL.
     */
    private static final class Followed implements AutoCloseable {
        final BlockingQueue<WatchEvent> queue = new LinkedBlockingQueue<>();
        private final Watch client;
        private volatile long next;
        private volatile boolean isOver;
        private volatile Watch.Watcher watcher;

        Followed(Watch client, long from) {
            this.client = client;
            next = from;
            open();
        }

        private void open() {
            watcher = client.watch(Suite.bytes("kill/"), WatchesAndLeases.from(next).build(), this::take, error -> { }, this::completed);
        }

        private void take(WatchResponse answer) {
            for (WatchEvent event : answer.getEvents()) {
                next = event.getKeyValue().getModRevision() + 1;
                queue.add(event);
            }
        }

        private void completed() {
            if (!isOver) {
                open();
            }
        }

        @Override
        public void close() {
            isOver = true;
            watcher.close();
        }
    }

    private static String name(int n) {
        return String.format("kill/%02d", n);
    }

    /** A write may have been applied even if its response was lost. A create-only transaction makes the retry idempotent. */
    private static void write(Client client, long lease, int from, int to) throws Exception {
        for (int n = from; n < to; n++) {
            var key = Suite.bytes(name(n));
            var isNew = new Cmp(key, Cmp.Op.EQUAL, CmpTarget.version(0));
            var put = Op.put(key, Suite.bytes(""), PutOption.builder().withLeaseId(lease).build());
            Suite.until(() -> client.getKVClient().txn().If(isNew).Then(put).commit().get(20, TimeUnit.SECONDS) != null);
        }
    }
}
