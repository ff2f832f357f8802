import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/**
 * Tests a cluster through Java's jetcd. It prints one line per check. The output is deterministic, so runs against two
 * servers can be compared. The program contains nothing specific to Quorate.
 */
final class Main {
    private Main() {}

    public static void main(String[] args) throws Exception {
        Map<String, String> flags = new TreeMap<>();
        for (int n = 0; n < args.length; n++) {
            String[] parts = args[n].split("=", 2);
            flags.put(parts[0], parts.length == 2 ? parts[1] : args[++n]);
        }
        Suite suite = new Suite(flags);
        boolean hasFailed = false;
        for (Map<String, Suite.Check> group : java.util.List.of(
                Keys.CHECKS, WatchesAndLeases.CHECKS, LocksAndElections.CHECKS, Traffic.CHECKS,
                Members.CHECKS, Kill.CHECKS, AuthChecks.CHECKS)) {
            for (Map.Entry<String, Suite.Check> check : group.entrySet()) {
                if (check.getKey().startsWith(flags.getOrDefault("--only", ""))) {
                    hasFailed |= !runCheck(suite, check.getKey(), check.getValue());
                }
            }
        }
        // The library's connection threads would otherwise keep the process alive.
        System.exit(hasFailed ? 1 : 0);
    }

    private static boolean runCheck(Suite suite, String name, Suite.Check check) {
        long start = System.nanoTime();
        // Run the check on a separate thread, so that it times out even if it blocks.
        CompletableFuture<String> summary = new CompletableFuture<>();
        Thread thread = new Thread(() -> {
            try {
                summary.complete(check.run(suite));
            } catch (Throwable why) {
                summary.completeExceptionally(why);
            }
        }, name);
        thread.setDaemon(true);
        thread.start();
        try {
            System.out.println("ok " + name + ": " + summary.get(Suite.CHECK_MAX_S, TimeUnit.SECONDS));
            return true;
        } catch (Exception why) {
            why.printStackTrace();
            for (StackTraceElement frame : thread.getStackTrace()) {
                System.err.println("waits in " + frame);
            }
            System.out.println("FAILED " + name + ": " + String.valueOf(why).replace('\n', ' '));
            return false;
        } finally {
            System.err.println(name + " took " + (System.nanoTime() - start) / 1_000_000 + " ms");
        }
    }
}
