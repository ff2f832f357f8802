import io.etcd.jetcd.Client;
import io.etcd.jetcd.Cluster;
import io.etcd.jetcd.Maintenance;
import io.etcd.jetcd.cluster.Member;
import io.etcd.jetcd.maintenance.HashKVResponse;
import java.io.ByteArrayOutputStream;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.MessageDigest;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Collectors;

/** Members and maintenance: status, membership, snapshots. */
final class Members {
    static final Suite.Checks CHECKS = new Suite.Checks().with("members/status", Members::status).with("members/change", Members::change)
        .with("members/hashes", Members::hashes).with("members/move-leader", Members::moveLeader)
        .with("members/snapshot", Members::snapshot).with("members/defragment", Members::defragment);

    private Members() {}

    private static List<Member> list(Suite suite) throws Exception {
        return Suite.got(suite.client.getClusterClient().listMember()).getMembers();
    }

    private static String status(Suite suite) throws Exception {
        Maintenance maintenance = suite.client.getMaintenanceClient();
        List<Long> ids = list(suite).stream().map(Member::getId).collect(Collectors.toList());
        String version = "";
        for (String url : suite.endpoints) {
            var status = Suite.got(maintenance.statusMember(url));
            Suite.want("sizes and indexes", status.getDbSize() > 0 && status.getRaftIndex() > 0 && status.getRaftTerm() > 0, true);
            Suite.want("leader is a member", ids.contains(status.getLeader()), true);
            version = status.getVersion();
        }
        return version + " " + Suite.got(maintenance.listAlarms()).getAlarms();
    }

    private static String change(Suite suite) throws Exception {
        Cluster cluster = suite.client.getClusterClient();
        List<Member> before = list(suite);
        List<String> urls = before.stream().flatMap(member -> member.getClientURIs().stream()).map(URI::toString).sorted()
            .collect(Collectors.toList());
        Suite.want("client URLs", urls, suite.endpoints.stream().sorted().collect(Collectors.toList()));
        AtomicReference<Member> added = new AtomicReference<>();
        // For a few seconds after startup, members reject membership changes because they consider the cluster unhealthy.
        Suite.until(() -> {
            added.set(Suite.got(cluster.addMember(List.of(URI.create("https://127.0.0.1:1")), true)).getMember());
            return true;
        });
        long id = added.get().getId();
        Suite.got(cluster.updateMember(id, List.of(URI.create("https://127.0.0.1:2"))));
        Member listed = list(suite).stream().filter(member -> member.getId() == id).findFirst().orElseThrow();
        String early = Suite.refused(cluster.promoteMember(id));
        Suite.got(cluster.removeMember(id));
        String unknown = Suite.refused(cluster.removeMember(4711));
        String names = before.stream().map(Member::getName).sorted().collect(Collectors.joining(" "));
        return names + " " + listed.getPeerURIs() + " " + listed.isLearner() + " " + list(suite).size() + "; " + early + "; " + unknown;
    }

    private static String hashes(Suite suite) throws Exception {
        long now = suite.revision();
        AtomicReference<HashKVResponse> first = new AtomicReference<>();
        for (String url : suite.endpoints) {
            // A lagging member may not have the revision yet.
            Suite.until(() -> {
                HashKVResponse hash = Suite.got(suite.client.getMaintenanceClient().hashKV(url, now));
                first.compareAndSet(null, hash);
                Suite.want("hash", hash.getHash(), first.get().getHash());
                return true;
            });
        }
        return "equal";
    }

    private static String moveLeader(Suite suite) throws Exception {
        Maintenance maintenance = suite.client.getMaintenanceClient();
        long leader = Suite.got(maintenance.statusMember(suite.endpoints.get(0))).getLeader();
        List<Member> members = list(suite);
        Member old = members.stream().filter(member -> member.getId() == leader).findFirst().orElseThrow();
        Member next = members.stream().filter(member -> member.getId() != leader).findFirst().orElseThrow();
        String refused = Suite.refused(at(suite, next).getMaintenanceClient().moveLeader(next.getId()));
        Suite.got(at(suite, old).getMaintenanceClient().moveLeader(next.getId()));
        Suite.until(() -> Suite.got(maintenance.statusMember(next.getClientURIs().get(0).toString())).getLeader() == next.getId());
        return refused;
    }

    private static Client at(Suite suite, Member member) throws Exception {
        return suite.connect(List.of(member.getClientURIs().get(0).toString()), "machine");
    }

    private static String snapshot(Suite suite) throws Exception {
        long base = suite.revision();
        suite.put("snapshot", "kept");
        ByteArrayOutputStream stream = new ByteArrayOutputStream();
        Suite.got(suite.client.getMaintenanceClient().snapshot(stream));
        byte[] content = stream.toByteArray();
        byte[] digest = MessageDigest.getInstance("SHA-256").digest(Arrays.copyOf(content, content.length - 32));
        Suite.want("checksum", Arrays.equals(digest, Arrays.copyOfRange(content, content.length - 32, content.length)), true);
        Path path = Path.of(suite.dir, "snapshot.db");
        Files.write(path, content);
        try (Client restored = Client.builder().endpoints(suite.ask("restore " + path)).build()) {
            return Suite.formatKvs(Suite.got(restored.getKVClient().get(Suite.bytes("snapshot"))).getKvs(), base);
        }
    }

    private static String defragment(Suite suite) throws Exception {
        for (String url : suite.endpoints) {
            Suite.got(suite.client.getMaintenanceClient().defragmentMember(url));
        }
        return "all";
    }
}
