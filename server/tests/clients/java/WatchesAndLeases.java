import io.etcd.jetcd.KV;
import io.etcd.jetcd.Lease;
import io.etcd.jetcd.Watch;
import io.etcd.jetcd.lease.LeaseKeepAliveResponse;
import io.etcd.jetcd.lease.LeaseTimeToLiveResponse;
import io.etcd.jetcd.options.DeleteOption;
import io.etcd.jetcd.options.LeaseOption;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.support.CloseableClient;
import io.etcd.jetcd.support.Observers;
import io.etcd.jetcd.watch.WatchEvent;
import io.etcd.jetcd.watch.WatchResponse;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Collectors;

/** Watches and leases. */
final class WatchesAndLeases {
    static final Suite.Checks CHECKS = new Suite.Checks()
        .with("watch/events", WatchesAndLeases::events)
        .with("watch/history", WatchesAndLeases::history)
        .with("watch/filters", WatchesAndLeases::filters)
        .with("watch/hundred", WatchesAndLeases::hundred)
        .with("watch/compacted", WatchesAndLeases::compacted)
        .with("watch/progress", WatchesAndLeases::progress)
        .with("lease/whole", WatchesAndLeases::leaseLifecycle)
        .with("lease/kept", WatchesAndLeases::leaseKeepAlive)
        .with("lease/expiry", WatchesAndLeases::expiry);

    private WatchesAndLeases() {}

    static WatchOption.Builder from(long revision) {
        return WatchOption.builder().withRevision(revision).isPrefix(true);
    }

    private static String formatEvent(WatchEvent event, long base) {
        var pair = event.getKeyValue();
        String was = event.getPrevKV().getVersion() == 0 ? "" : " was " + Suite.text(event.getPrevKV().getValue());
        return String.format("%s %s=%s/m%+d%s", event.getEventType(), Suite.text(pair.getKey()), Suite.text(pair.getValue()),
            pair.getModRevision() - base, was);
    }

    /** Takes the next events of a watch and formats them deterministically. */
    private static String take(BlockingQueue<WatchEvent> queue, int count, long base) throws Exception {
        List<String> formatted = new ArrayList<>();
        while (formatted.size() < count) {
            formatted.add(formatEvent(Suite.next(queue), base));
        }
        return String.join(", ", formatted);
    }

    private static String events(Suite suite) throws Exception {
        long base = suite.revision();
        BlockingQueue<WatchEvent> queue = new LinkedBlockingQueue<>();
        Watch watch = suite.client.getWatchClient();
        WatchOption option = from(base + 1).withPrevKV(true).build();
        try (Watch.Watcher watcher = watch.watch(Suite.bytes("w/"), option, answer -> queue.addAll(answer.getEvents()))) {
            suite.put("w/a", "1");
            suite.put("w/a", "2");
            suite.put("x/other", "");
            Suite.got(suite.client.getKVClient().delete(Suite.bytes("w/a")));
            return take(queue, 3, base);
        }
    }

    private static String history(Suite suite) throws Exception {
        long base = suite.revision();
        for (int n = 0; n < 5; n++) {
            suite.put("h/a", String.valueOf(n));
        }
        BlockingQueue<WatchEvent> queue = new LinkedBlockingQueue<>();
        Watch watch = suite.client.getWatchClient();
        try (Watch.Watcher watcher = watch.watch(Suite.bytes("h/"), from(base + 2).build(), answer -> queue.addAll(answer.getEvents()))) {
            suite.put("h/a", "now");
            return take(queue, 5, base);
        }
    }

    private static String filters(Suite suite) throws Exception {
        long base = suite.revision();
        Watch watch = suite.client.getWatchClient();
        BlockingQueue<WatchEvent> puts = new LinkedBlockingQueue<>();
        BlockingQueue<WatchEvent> deletes = new LinkedBlockingQueue<>();
        WatchOption noDelete = from(base + 1).withNoDelete(true).build();
        WatchOption noPut = from(base + 1).withNoPut(true).build();
        try (Watch.Watcher one = watch.watch(Suite.bytes("f/"), noDelete, answer -> puts.addAll(answer.getEvents()));
            Watch.Watcher two = watch.watch(Suite.bytes("f/"), noPut, answer -> deletes.addAll(answer.getEvents()))) {
            suite.put("f/a", "1");
            Suite.got(suite.client.getKVClient().delete(Suite.bytes("f/"), DeleteOption.builder().isPrefix(true).build()));
            return take(puts, 1, base) + "; " + take(deletes, 1, base);
        }
    }

    /** Each watch uses a separate stream, and all streams share one connection. */
    private static String hundred(Suite suite) throws Exception {
        long base = suite.revision();
        Watch watch = suite.client.getWatchClient();
        List<BlockingQueue<WatchEvent>> queues = new ArrayList<>();
        List<Watch.Watcher> watchers = new ArrayList<>();
        for (int n = 0; n < 100; n++) {
            BlockingQueue<WatchEvent> queue = new LinkedBlockingQueue<>();
            queues.add(queue);
            WatchOption option = WatchOption.builder().withRevision(base + 1).build();
            watchers.add(watch.watch(Suite.bytes("many/" + n), option, answer -> queue.addAll(answer.getEvents())));
        }
        for (int n = 0; n < 100; n++) {
            suite.put("many/" + n, "");
        }
        for (int n = 0; n < 100; n++) {
            Suite.want("event", Suite.text(Suite.next(queues.get(n)).getKeyValue().getKey()), "many/" + n);
        }
        watchers.forEach(Watch.Watcher::close);
        return queues.size() + " watches";
    }

    /** The watch fails with a compaction error. The caller reads again and watches from the new revision. */
    private static String compacted(Suite suite) throws Exception {
        // Use one member, because another may not have applied the compaction yet.
        var client = suite.connect(suite.endpoints.subList(0, 1), "machine");
        KV kv = client.getKVClient();
        Watch watch = client.getWatchClient();
        suite.put("wc", "1");
        suite.put("wc", "2");
        long now = suite.revision();
        Suite.got(kv.compact(now));
        BlockingQueue<Throwable> failures = new LinkedBlockingQueue<>();
        watch.watch(Suite.bytes("wc"), from(now - 1).build(), answer -> {}, failures::add);
        String formatted = Suite.reason(Suite.next(failures)).replace(String.valueOf(now), "NOW");
        var reread = suite.getAll("wc");
        long base = reread.getHeader().getRevision();
        BlockingQueue<WatchEvent> queue = new LinkedBlockingQueue<>();
        try (Watch.Watcher watcher = watch.watch(Suite.bytes("wc"), from(base + 1).build(), answer -> queue.addAll(answer.getEvents()))) {
            suite.put("wc", "3");
            return formatted + "; " + Suite.text(reread.getKvs().get(0).getValue()) + "; " + take(queue, 1, base);
        }
    }

    /** Members report the revision of an idle watch, both periodically and on request. */
    private static String progress(Suite suite) throws Exception {
        Watch watch = suite.client.getWatchClient();
        BlockingQueue<WatchResponse> queue = new LinkedBlockingQueue<>();
        WatchOption option = WatchOption.builder().withProgressNotify(true).build();
        try (Watch.Watcher watcher = watch.watch(Suite.bytes("wp/none"), option, queue::add)) {
            suite.put("wp/other", "");
            long now = suite.revision();
            while (Suite.next(queue).getHeader().getRevision() < now) {
                watch.requestProgress();
            }
            return "came";
        }
    }

    private static String leaseLifecycle(Suite suite) throws Exception {
        Lease lease = suite.client.getLeaseClient();
        KV kv = suite.client.getKVClient();
        var granted = Suite.got(lease.grant(500));
        PutOption with = PutOption.builder().withLeaseId(granted.getID()).build();
        for (String key : List.of("l/a", "l/b")) {
            Suite.got(kv.put(Suite.bytes(key), Suite.bytes("1"), with));
        }
        LeaseTimeToLiveResponse left = Suite.got(lease.timeToLive(granted.getID(), LeaseOption.builder().withAttachedKeys().build()));
        Suite.want("time left", left.getTTL() > 490 && left.getTTL() <= 500, true);
        String keys = left.getKeys().stream().map(Suite::text).sorted().collect(Collectors.joining(" "));
        long refreshed = Suite.got(lease.keepAliveOnce(granted.getID())).getTTL();
        Suite.got(lease.revoke(granted.getID()));
        String again = Suite.refused(lease.revoke(granted.getID())).replaceAll("-?[0-9]{9,}", "ID");
        String unknown = Suite.refused(kv.put(Suite.bytes("l/x"), Suite.bytes(""), PutOption.builder().withLeaseId(4712).build()));
        long dead = Suite.got(lease.timeToLive(granted.getID(), LeaseOption.DEFAULT)).getTTL();
        return granted.getTTL() + " " + left.getGrantedTTL() + " " + keys + " " + refreshed + " " + suite.get("l/a") + " " + dead
            + "; " + again + "; " + unknown;
    }

    /** Keep-alives must keep the lease alive for more than twice its TTL. */
    private static String leaseKeepAlive(Suite suite) throws Exception {
        Lease lease = suite.client.getLeaseClient();
        long id = Suite.got(lease.grant(2)).getID();
        Suite.got(suite.client.getKVClient().put(Suite.bytes("lk"), Suite.bytes("here"), PutOption.builder().withLeaseId(id).build()));
        AtomicInteger count = new AtomicInteger();
        BlockingQueue<String> ends = new LinkedBlockingQueue<>();
        var observer = Observers.<LeaseKeepAliveResponse>builder().onNext(answer -> count.incrementAndGet())
            .onError(why -> ends.add(why.getClass().getSimpleName())).onCompleted(() -> ends.add("completed")).build();
        try (CloseableClient keeper = lease.keepAlive(id, observer)) {
            Thread.sleep(4500);
            String there = suite.get("lk");
            Suite.want("renewed several times", count.get() > 3, true);
            Suite.got(lease.revoke(id));
            return there + " " + suite.get("lk") + " " + Suite.next(ends);
        }
    }

    private static String expiry(Suite suite) throws Exception {
        long id = Suite.got(suite.client.getLeaseClient().grant(1)).getID();
        Suite.got(suite.client.getKVClient().put(Suite.bytes("le"), Suite.bytes("here"), PutOption.builder().withLeaseId(id).build()));
        String there = suite.get("le");
        Suite.until(() -> suite.get("le") == null);
        return there + ", then gone";
    }
}
