import io.etcd.jetcd.Auth;
import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.KV;
import io.etcd.jetcd.auth.Permission;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.watch.WatchEvent;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;

/** Users, roles and permissions. These checks run last, because anonymous clients are rejected while auth is enabled. */
final class AuthChecks {
    static final Suite.Checks CHECKS = new Suite.Checks()
        .with("auth/set-up", AuthChecks::setUp)
        .with("auth/passwords", AuthChecks::passwords)
        .with("auth/rights", AuthChecks::checkPermissions)
        .with("auth/disabled", AuthChecks::disabled);

    private AuthChecks() {}

    private static String setUp(Suite suite) throws Exception {
        Auth auth = suite.client.getAuthClient();
        for (String name : List.of("root", "alice")) {
            ByteSequence bytes = Suite.bytes(name);
            Suite.got(auth.userAdd(bytes, Suite.bytes(name + "'s word")));
            Suite.got(auth.roleAdd(bytes));
            Suite.got(auth.userGrantRole(bytes, bytes));
        }
        ByteSequence alice = Suite.bytes("alice");
        Suite.got(auth.roleGrantPermission(alice, Suite.bytes("au/"), Suite.bytes("au0"), Permission.Type.READWRITE));
        String twice = Suite.refused(auth.userAdd(alice, Suite.bytes("x")));
        Permission right = Suite.got(auth.roleGet(alice)).getPermissions().get(0);
        Suite.got(auth.authEnable());
        return right.getPermType() + " " + Suite.text(right.getKey()) + " " + Suite.text(right.getRangeEnd()) + "; " + twice;
    }

    private static String passwords(Suite suite) throws Exception {
        Client root = suite.loggedIn("root", "root's word");
        Suite.until(() -> Suite.got(root.getKVClient().put(Suite.bytes("anywhere"), Suite.bytes("1"))) != null);
        Client byCertificate = suite.connect(suite.endpoints, "root");
        long count = Suite.got(byCertificate.getKVClient().get(Suite.bytes("anywhere"))).getCount();
        String nobody = Suite.refused(suite.client.getKVClient().get(Suite.bytes("au/a")));
        String wrong = Suite.refused(suite.loggedIn("alice", "wrong").getKVClient().get(Suite.bytes("au/a")));
        String unknown = Suite.refused(suite.loggedIn("bob", "wrong").getKVClient().get(Suite.bytes("au/a")));
        return count + "; " + nobody + "; " + wrong + "; " + unknown;
    }

    private static String checkPermissions(Suite suite) throws Exception {
        Client client = suite.loggedIn("alice", "alice's word");
        KV alice = client.getKVClient();
        KV root = suite.loggedIn("root", "root's word").getKVClient();
        Suite.until(() -> Suite.got(alice.put(Suite.bytes("au/a"), Suite.bytes("1"))) != null);
        BlockingQueue<WatchEvent> queue = new LinkedBlockingQueue<>();
        long now = Suite.got(alice.get(Suite.bytes("au/a"))).getHeader().getRevision();
        WatchOption option = WatchesAndLeases.from(now + 1).build();
        try (var watcher = client.getWatchClient().watch(Suite.bytes("au/"), option, answer -> queue.addAll(answer.getEvents()))) {
            Suite.until(() -> Suite.got(root.put(Suite.bytes("au/b"), Suite.bytes("2"))) != null);
            Suite.want("event", Suite.text(Suite.next(queue).getKeyValue().getKey()), "au/b");
        }
        String read = Suite.refused(alice.get(Suite.bytes("secret")));
        String write = Suite.refused(alice.put(Suite.bytes("secret"), Suite.bytes("1")));
        String manage = Suite.refused(client.getAuthClient().userAdd(Suite.bytes("eve"), Suite.bytes("x")));
        BlockingQueue<Throwable> failures = new LinkedBlockingQueue<>();
        client.getWatchClient().watch(Suite.bytes("secret"), answer -> {}, failures::add);
        return read + "; " + write + "; " + manage + "; " + Suite.reason(Suite.next(failures));
    }

    private static String disabled(Suite suite) throws Exception {
        Suite.got(suite.connect(suite.endpoints, "root").getAuthClient().authDisable());
        Suite.until(() -> Suite.got(suite.client.getKVClient().put(Suite.bytes("open"), Suite.bytes("again"))) != null);
        return suite.get("open");
    }
}
