import io.etcd.jetcd.Client;
import io.etcd.jetcd.KV;
import io.etcd.jetcd.KeyValue;
import io.etcd.jetcd.kv.GetResponse;
import io.etcd.jetcd.options.DeleteOption;
import io.etcd.jetcd.options.GetOption;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/** Large responses and many concurrent requests on one connection, to exercise HTTP/2 multiplexing and flow control. */
final class Traffic {
    static final Suite.Checks CHECKS = new Suite.Checks().with("traffic/large", Traffic::large).with("traffic/many", Traffic::many)
        .with("traffic/given-up", Traffic::cancelledWatches).with("traffic/tidy", Traffic::cleanUp);
    private static final int MIB = 1 << 20;
    private static final GetOption ALL = GetOption.builder().isPrefix(true).build();

    private Traffic() {}

    private static Client ofOne(Suite suite) throws Exception {
        return suite.connect(suite.endpoints.subList(0, 1), "machine");
    }

    private static String letter(int n) {
        return String.valueOf((char) ('a' + n));
    }

    private static String large(Suite suite) throws Exception {
        KV kv = ofOne(suite).getKVClient();
        List<CompletableFuture<?>> puts = new ArrayList<>();
        for (int n = 0; n < 12; n++) {
            puts.add(kv.put(Suite.bytes("big/" + letter(n)), Suite.bytes(letter(n).repeat(MIB))));
        }
        for (CompletableFuture<?> put : puts) {
            Suite.got(put);
        }
        // The total size exceeds the connection's flow-control window.
        List<CompletableFuture<GetResponse>> answers = new ArrayList<>();
        for (int n = 0; n < 3; n++) {
            answers.add(kv.get(Suite.bytes("big/"), ALL));
        }
        for (CompletableFuture<GetResponse> answer : answers) {
            List<KeyValue> pairs = Suite.got(answer).getKvs();
            Suite.want("number of values", pairs.size(), 12);
            for (int n = 0; n < 12; n++) {
                Suite.want("value", pairs.get(n).getValue().equals(Suite.bytes(letter(n).repeat(MIB))), true);
            }
        }
        return answers.size() + " answers of 12 MiB";
    }

    private static String many(Suite suite) throws Exception {
        KV kv = ofOne(suite).getKVClient();
        List<CompletableFuture<?>> puts = new ArrayList<>();
        for (int n = 0; n < 500; n++) {
            puts.add(kv.put(Suite.bytes("at-once/" + n), Suite.bytes("value " + n)));
        }
        for (CompletableFuture<?> put : puts) {
            Suite.got(put);
        }
        List<CompletableFuture<GetResponse>> gets = new ArrayList<>();
        for (int n = 0; n < 500; n++) {
            gets.add(kv.get(Suite.bytes("at-once/" + n)));
        }
        for (int n = 0; n < 500; n++) {
            Suite.want("value", Suite.text(Suite.got(gets.get(n)).getKvs().get(0).getValue()), "value " + n);
        }
        return Suite.got(kv.delete(Suite.bytes("at-once/"), DeleteOption.builder().isPrefix(true).build())).getDeleted() + " keys";
    }

    /** Closing watches with megabytes of events in flight must not affect other streams on the connection. */
    private static String cancelledWatches(Suite suite) throws Exception {
        Client client = ofOne(suite);
        long first = Suite.got(client.getKVClient().get(Suite.bytes("big/a"))).getKvs().get(0).getModRevision();
        for (int round = 0; round < 20; round++) {
            var watcher = client.getWatchClient().watch(Suite.bytes("big/"), WatchesAndLeases.from(first).build(), answer -> {});
            Thread.sleep(5L * round);
            watcher.close();
        }
        Suite.got(client.getKVClient().put(Suite.bytes("after"), Suite.bytes("y".repeat(MIB))));
        return Suite.got(client.getKVClient().get(Suite.bytes("after"))).getKvs().get(0).getValue().size() + " bytes";
    }

    private static String cleanUp(Suite suite) throws Exception {
        Suite.got(suite.client.getKVClient().delete(Suite.bytes("big/"), DeleteOption.builder().isPrefix(true).build()));
        return suite.getAll("big/").getCount() + " left";
    }
}
