package io.leasehold;

import static io.leasehold.support.Await.until;
import static io.leasehold.support.Environment.newName;
import static org.assertj.core.api.Assertions.assertThat;

import io.leasehold.support.Child;
import io.leasehold.support.Environment;
import java.io.IOException;
import java.lang.management.ManagementFactory;
import java.lang.management.ThreadMXBean;
import java.lang.ref.WeakReference;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Class loaders, descriptors and threads, counted in a JVM of their own. */
@Tag("full")
class ResourcesTest {
    @TempDir
    private Path directory;

    /** An application, which each deployment loads anew together with the binding. */
    public static final class Application implements Callable<Object> {
        private static Leasehold client;
        private static Lease outlasting;

        @Override
        public Object call() throws Exception {
            client = Leasehold.connect("sqlite:locks.db");
            client.lock("a").runAsync(lease -> lease.onLost(lost -> { })).get();
            client.job("job").run(run -> null);
            client.election("leader").campaignAsync().get().close();
            outlasting = client.lock("outlasting").acquire().onLost(lost -> { });
            client.close();
            return outlasting;
        }
    }

    static final class Redeploys {
        public static void main(String[] args) throws Exception {
            // A JVM loads one file for only one class loader, so each needs its own copy.
            System.clearProperty("leasehold.library");
            List<WeakReference<ClassLoader>> loaders = new ArrayList<>();
            for (int round = 0; round < 3; round++) {
                loaders.add(deploy());
            }
            collectUntil(() -> loaders.stream().allMatch(loader -> loader.get() == null));
            deploy();
        }

        private static WeakReference<ClassLoader> deploy() throws Exception {
            URL[] path = Stream.of(Leasehold.class, Application.class)
                    .map(type -> type.getProtectionDomain().getCodeSource().getLocation()).toArray(URL[]::new);
            URLClassLoader loader = new URLClassLoader(path, ClassLoader.getPlatformClassLoader());
            AutoCloseable lease;
            try (loader) {
                Thread.currentThread().setContextClassLoader(loader);
                Object application = loader.loadClass(Application.class.getName()).getConstructor().newInstance();
                lease = (AutoCloseable) ((Callable<?>) application).call();
                Thread.currentThread().setContextClassLoader(null);
            }
            lease.close();
            return new WeakReference<>(loader);
        }
    }

    @Test
    void aClosedClientPinsNoClassLoaderOnceItsLeasesAreReleased() throws Exception {
        run(Redeploys.class);
    }

    static final class DropsClients {
        public static void main(String[] args) throws Exception {
            LeaseLock kept = Leasehold.connect(args[0]).lock(newName());
            Lease held = Leasehold.connect(args[0]).lock(newName()).acquire();
            kept.run(lease -> null);
            long before = descriptors();
            for (int round = 0; round < 20; round++) {
                Leasehold.connect(args[0]).lock(newName()).run(lease -> null);
            }
            collectUntil(() -> descriptors() <= before + 5);
            kept.run(lease -> null);
            held.release();
        }

        private static long descriptors() throws IOException {
            try (Stream<Path> open = Files.list(Path.of("/proc/self/fd"))) {
                return open.count();
            }
        }
    }

    @Test
    void aClientIsReclaimedWithItsLastLockAndLease() throws Exception {
        run(DropsClients.class, Environment.url("redis"));
    }

    static final class ManyFutures {
        public static void main(String[] args) throws Exception {
            Leasehold client = Leasehold.connect("memory:");
            client.lock("a").acquireAsync().thenCompose(Lease::releaseAsync).get();
            ThreadMXBean threads = ManagementFactory.getThreadMXBean();
            IntStream.range(0, 1000)
                    .mapToObj(index -> client.lock("a" + index).acquireAsync().thenCompose(Lease::releaseAsync))
                    .toList().forEach(CompletableFuture::join);
            assertThat(threads.getPeakThreadCount()).isLessThan(150 + Runtime.getRuntime().availableProcessors());

            CountDownLatch together = new CountDownLatch(200);
            IntStream.range(0, 200).mapToObj(index -> client.lock("a" + index).runAsync(lease -> {
                together.countDown();
                together.await();
                return null;
            })).toList().forEach(CompletableFuture::join);

            client.close();
            until(() -> Thread.getAllStackTraces().keySet().stream()
                    .noneMatch(thread -> thread.getName().startsWith("leasehold")));
        }
    }

    @Test
    void threadsStartOnlyForCodeThatBlocksAndEndWithTheClient() throws Exception {
        run(ManyFutures.class);
    }

    private static void collectUntil(Callable<Boolean> condition) throws Exception {
        until(() -> {
            System.gc();
            Thread.sleep(100);
            return condition.call();
        });
    }

    private void run(Class<?> main, String... arguments) throws Exception {
        try (Child child = Child.jvm(directory, main, arguments)) {
            assertThat(child.succeed()).doesNotContain("Exception");
        }
    }
}
