package io.leasehold;

import static io.leasehold.support.Await.PAST_SHORT;
import static io.leasehold.support.Await.SHORT;
import static io.leasehold.support.Await.TIMEOUT;
import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.sun.jdi.Bootstrap;
import com.sun.jdi.VirtualMachine;
import com.sun.jdi.connect.AttachingConnector;
import com.sun.jdi.connect.Connector;
import io.leasehold.support.Child;
import io.leasehold.support.WithClients;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.logging.Level;
import java.util.logging.Logger;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;

/** Tests that need a JVM of their own. */
class JvmTest extends WithClients {
    static final class Forgetful {
        public static void main(String[] args) throws Exception {
            Leasehold client = Leasehold.connect();
            client.lock("a").acquireAsync().get().onLost(lost -> { });
            client.lock("a").acquireAsync();
            System.out.println("returning from " + client.store());
        }
    }

    @Test
    void exitsWithoutCloseAndReadsTheConfiguration() throws Exception {
        List<String> command = Child.jvmCommand(List.of(), Forgetful.class);
        try (Child child = new Child(directory, Map.of("LEASEHOLD_STORE", url), command)) {
            assertThat(child.succeed()).contains("returning from " + client.store());
        }
    }

    static final class ClosesWhileHolding {
        public static void main(String[] args) throws Exception {
            try (Leasehold client = Leasehold.connect(args[0])) {
                System.out.println("holding " + client.lock("a").acquire().name());
            }
        }
    }

    @Test
    void exitsWhileAClosedClientRenewsALease() throws Exception {
        try (Child child = Child.jvm(directory, ClosesWhileHolding.class, url)) {
            assertThat(child.succeed()).contains("holding a");
        }
    }

    static final class WorksInItsHook {
        public static void main(String[] args) throws Exception {
            Lease lease = Leasehold.connect(args[0]).lock("a").ttl(SHORT).acquire();
            Runtime.getRuntime().addShutdownHook(new Thread(() -> {
                System.out.println("in the hook");
                finish(lease);
            }));
        }
    }

    @Test
    void aShutdownHookKeepsItsLease() throws Exception {
        try (Child child = Child.jvm(directory, WorksInItsHook.class, url)) {
            child.awaitOutput("in the hook");
            assertHeldPastItsTtl();
            child.process().getOutputStream().close();
            assertThat(child.succeed()).contains("released");
        }
    }

    static final class Holds {
        public static void main(String[] args) throws Exception {
            Lease lease = Leasehold.connect(args[0]).lock("a").ttl(SHORT).acquire();
            System.out.println("holding");
            finish(lease);
        }
    }

    @Test
    void renewalGoesOnWhileAllJavaThreadsAreStopped() throws Exception {
        List<String> flags = List.of("-agentlib:jdwp=transport=dt_socket,server=y,suspend=n,address=127.0.0.1:0");
        // The debugging agent's own code fails the JNI checks.
        List<String> command =
                Child.jvmCommand(flags, Holds.class, url).stream().filter(word -> !word.equals("-Xcheck:jni")).toList();
        try (Child child = new Child(directory, Map.of(), command)) {
            child.awaitOutput("holding");
            VirtualMachine machine = attach(child.output());
            machine.suspend();
            assertHeldPastItsTtl();
            machine.dispose();
            child.process().getOutputStream().close();
            assertThat(child.succeed()).contains("released");
        }
    }

    static final class ThrowsInItsCallback {
        public static void main(String[] args) throws Exception {
            CompletableFuture<Throwable> uncaught = new CompletableFuture<>();
            Thread.setDefaultUncaughtExceptionHandler((thread, error) -> uncaught.complete(error));
            Leasehold client = Leasehold.connect(args[0]);
            client.lock("a").maxHold(SHORT).acquire().onLost(lost -> {
                throw new IllegalStateException("from the callback");
            });
            System.out.println("caught " + uncaught.get().getMessage());
            System.out.println("still works: " + client.lock("b").acquireAsync().get().isValid());
        }
    }

    @Test
    void aThrowingCallbackReachesTheUncaughtExceptionHandler() throws Exception {
        try (Child child = Child.jvm(directory, ThrowsInItsCallback.class, url)) {
            assertThat(child.succeed()).contains("caught from the callback", "still works: true");
        }
    }

    static final class LogsEverything {
        private static final Logger LOGGER = Logger.getLogger("io.leasehold");

        public static void main(String[] args) throws Exception {
            CompletableFuture<String> logged = new CompletableFuture<>();
            LOGGER.setLevel(Level.FINE);
            LOGGER.setFilter(record -> record.getMessage().contains("order:17") && logged.complete("logged"));
            Leasehold.connect(args[0]).lock("order:17").acquire(TIMEOUT).release();
            System.out.println(logged.get());
        }
    }

    @Test
    void theEngineLogsThroughTheSystemLogger() throws Exception {
        try (Child child = Child.jvm(directory, LogsEverything.class, url)) {
            child.awaitOutput("logged");
        }
    }

    /** Releases a lease at the end of the input. */
    private static void finish(Lease lease) {
        try {
            System.in.readAllBytes();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        lease.release();
        System.out.println("released");
    }

    private void assertHeldPastItsTtl() {
        assertThrows(TimedOutException.class, () -> other.lock("a").acquire(PAST_SHORT));
    }

    private static VirtualMachine attach(String output) throws Exception {
        AttachingConnector connector = Bootstrap.virtualMachineManager().attachingConnectors().stream()
                .filter(candidate -> candidate.name().endsWith("SocketAttach")).findFirst().orElseThrow();
        Map<String, Connector.Argument> arguments = connector.defaultArguments();
        arguments.get("hostname").setValue("127.0.0.1");
        arguments.get("port").setValue(
                Pattern.compile("address: (\\d+)").matcher(output).results().findFirst().orElseThrow().group(1));
        return connector.attach(arguments);
    }
}
