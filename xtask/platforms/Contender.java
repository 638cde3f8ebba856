import io.leasehold.Leasehold;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Duration;

/** Takes a lock a few times and records each hold in the file {@code journal}, for the platform tests. */
final class Contender {
    private Contender() {
    }

    public static void main(String[] args) throws Exception {
        try (Leasehold client = Leasehold.connect()) {
            for (int round = 0; round < 5; round++) {
                client.lock("contended").run(Duration.ofMinutes(2), lease -> {
                    note("enter package " + lease.token());
                    Thread.sleep(200);
                    note("leave package " + lease.token());
                    return null;
                });
            }
        }
    }

    private static void note(String line) throws IOException {
        Files.writeString(Path.of("journal"), line + "\n", StandardOpenOption.CREATE, StandardOpenOption.APPEND);
    }
}
