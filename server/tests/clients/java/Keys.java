import io.etcd.jetcd.KV;
import io.etcd.jetcd.kv.DeleteResponse;
import io.etcd.jetcd.kv.GetResponse;
import io.etcd.jetcd.kv.TxnResponse;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.CompactOption;
import io.etcd.jetcd.options.DeleteOption;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.PutOption;
import java.util.ArrayList;
import java.util.List;

/** Keys: put, get, ranges, transactions, deletes, compaction. */
final class Keys {
    static final Suite.Checks CHECKS = new Suite.Checks().with("keys/put-get", Keys::putGet).with("keys/ranges", Keys::ranges)
        .with("keys/transactions", Keys::transactions).with("keys/deletes", Keys::deletes)
        .with("keys/compaction", Keys::compaction).with("keys/refusals", Keys::refusals);

    private Keys() {}

    private static String putGet(Suite suite) throws Exception {
        KV kv = suite.client.getKVClient();
        long base = suite.revision();
        suite.put("kv/a", "1");
        var second = Suite.got(kv.put(Suite.bytes("kv/a"), Suite.bytes("2"), PutOption.builder().withPrevKV().build()));
        Suite.want("none", suite.get("kv/none"), null);
        GetResponse then = Suite.got(kv.get(Suite.bytes("kv/a"), GetOption.builder().withRevision(base + 1).build()));
        GetResponse stale = Suite.got(kv.get(Suite.bytes("kv/a"), GetOption.builder().withSerializable(true).build()));
        Suite.want("serializable", stale.getCount() <= 1, true);
        return Suite.text(second.getPrevKv().getValue()) + " " + Suite.formatKvs(then.getKvs(), base) + " "
            + Suite.formatKvs(suite.getAll("kv/a").getKvs(), base);
    }

    private static String ranges(Suite suite) throws Exception {
        KV kv = suite.client.getKVClient();
        long base = suite.revision();
        for (int n = 0; n < 10; n++) {
            suite.put("r/" + n, String.valueOf(n * n));
        }
        suite.put("r/3", "again");
        List<String> parts = new ArrayList<>();
        for (GetOption.SortTarget target : GetOption.SortTarget.values()) {
            for (GetOption.SortOrder order : List.of(GetOption.SortOrder.ASCEND, GetOption.SortOrder.DESCEND)) {
                GetOption page = GetOption.builder().isPrefix(true).withSortField(target).withSortOrder(order).withLimit(2).build();
                GetResponse answer = Suite.got(kv.get(Suite.bytes("r/"), page));
                parts.add(Suite.formatKvs(answer.getKvs(), base) + " " + answer.isMore() + " " + answer.getCount());
            }
        }
        GetOption some = GetOption.builder().withRange(Suite.bytes("r/5")).withMinModRevision(base + 4).withKeysOnly(true).build();
        parts.add(Suite.formatKvs(Suite.got(kv.get(Suite.bytes("r/2"), some)).getKvs(), base));
        GetOption count = GetOption.builder().isPrefix(true).withCountOnly(true).build();
        parts.add(String.valueOf(Suite.got(kv.get(Suite.bytes("r/"), count)).getCount()));
        return String.join("; ", parts);
    }

    private static Cmp is(String key, Cmp.Op how, CmpTarget<?> what) {
        return new Cmp(Suite.bytes(key), how, what);
    }

    private static Op put(String key, String value) {
        return Op.put(Suite.bytes(key), Suite.bytes(value), PutOption.DEFAULT);
    }

    private static Op get(String key) {
        return Op.get(Suite.bytes(key), GetOption.DEFAULT);
    }

    private static String transactions(Suite suite) throws Exception {
        KV kv = suite.client.getKVClient();
        suite.put("t/a", "1");
        long base = suite.revision();
        Op inner = Op.txn(new Cmp[] {is("t/b", Cmp.Op.EQUAL, CmpTarget.version(0))}, new Op[] {put("t/b", "inner")}, new Op[] {get("t/b")});
        TxnResponse good = Suite.got(kv.txn()
            .If(is("t/a", Cmp.Op.EQUAL, CmpTarget.value(Suite.bytes("1"))), is("t/a", Cmp.Op.GREATER, CmpTarget.version(0)),
                is("t/none", Cmp.Op.EQUAL, CmpTarget.createRevision(0)), is("t/a", Cmp.Op.LESS, CmpTarget.modRevision(base + 1)),
                is("t/a", Cmp.Op.NOT_EQUAL, CmpTarget.value(Suite.bytes("2"))))
            .Then(put("t/a", "2"), get("t/a"), Op.delete(Suite.bytes("t/none"), DeleteOption.DEFAULT), inner)
            .Else(get("t/a")).commit());
        TxnResponse bad = Suite.got(kv.txn().If(is("t/a", Cmp.Op.EQUAL, CmpTarget.value(Suite.bytes("1"))))
            .Then(put("t/a", "wrong")).Else(get("t/a"), get("t/b")).commit());
        String twice = Suite.refused(kv.txn().Then(put("t/x", "1"), put("t/x", "2")).commit());
        String seen = Suite.formatKvs(good.getGetResponses().get(0).getKvs(), base);
        String other = Suite.formatKvs(bad.getGetResponses().get(1).getKvs(), base);
        return good.isSucceeded() + " " + seen + " " + good.getTxnResponses().get(0).isSucceeded() + "; " + bad.isSucceeded() + " "
            + other + "; " + twice;
    }

    private static String deletes(Suite suite) throws Exception {
        KV kv = suite.client.getKVClient();
        long base = suite.revision();
        for (String key : List.of("d/a", "d/b", "d/c")) {
            suite.put(key, "x");
        }
        DeleteResponse one = Suite.got(kv.delete(Suite.bytes("d/a"), DeleteOption.builder().withPrevKV(true).build()));
        DeleteResponse none = Suite.got(kv.delete(Suite.bytes("d/a")));
        DeleteResponse rest = Suite.got(kv.delete(Suite.bytes("d/"), DeleteOption.builder().isPrefix(true).build()));
        return Suite.formatKvs(one.getPrevKvs(), base) + " " + none.getDeleted() + " " + rest.getDeleted() + " "
            + suite.getAll("d/").getCount();
    }

    private static String compaction(Suite suite) throws Exception {
        KV kv = suite.client.getKVClient();
        suite.put("c/a", "1");
        suite.put("c/a", "2");
        long now = suite.revision();
        Suite.got(kv.compact(now, CompactOption.builder().withCompactPhysical(true).build()));
        String again = Suite.refused(kv.compact(now));
        String future = Suite.refused(kv.compact(now + 1000));
        String past = Suite.refused(kv.get(Suite.bytes("c/a"), GetOption.builder().withRevision(now - 1).build()));
        return again + "; " + future + "; " + past + "; " + suite.get("c/a");
    }

    private static String refusals(Suite suite) throws Exception {
        KV kv = suite.client.getKVClient();
        Op[] many = new Op[129];
        for (int n = 0; n < many.length; n++) {
            many[n] = put("many/" + n, "");
        }
        String empty = Suite.refused(kv.put(Suite.bytes(""), Suite.bytes("x")));
        String large = Suite.refused(kv.put(Suite.bytes("large"), Suite.bytes("x".repeat(1700 * 1024))));
        return empty + "; " + large + "; " + Suite.refused(kv.txn().Then(many).commit());
    }
}
