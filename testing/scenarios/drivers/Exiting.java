import io.leasehold.Leasehold;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.util.concurrent.locks.LockSupport;

/** Exits while it holds a lock. {@code test_exits.py} describes the protocol. */
final class Exiting {
    private static volatile boolean isStopping;

    private Exiting() {
    }

    public static void main(String[] arguments) throws Exception {
        Leasehold client = Leasehold.connect();
        String name = arguments[1];
        String hook = arguments[3];
        AutoCloseable held =
                arguments[0].equals("lead") ? client.election(name).campaign() : client.lock(name).acquire();
        Thread writer = Thread.ofPlatform().start(() -> keepWriting(arguments[2]));
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            try {
                if (hook.equals("slow")) {
                    Thread.sleep(Duration.ofSeconds(4));
                } else if (hook.equals("handler")) {
                    isStopping = true;
                    writer.join();
                    held.close();
                }
            } catch (Exception failure) {
                throw new IllegalStateException(failure);
            }
        }));
        System.out.println("held");
        System.in.read();
        System.exit(0);
    }

    private static void keepWriting(String path) {
        try (OutputStream file = new FileOutputStream(path, true)) {
            while (!isStopping) {
                file.write('.');
                LockSupport.parkNanos(Duration.ofMillis(10).toNanos());
            }
        } catch (IOException failure) {
            throw new UncheckedIOException(failure);
        }
    }
}
