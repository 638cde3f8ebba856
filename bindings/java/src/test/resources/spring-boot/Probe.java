package example;

import io.leasehold.Lease;
import io.leasehold.LeaseLostException;
import io.leasehold.Leasehold;
import io.leasehold.spring.CurrentLease;
import io.leasehold.spring.Locked;
import java.time.Duration;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import org.springframework.boot.CommandLineRunner;
import org.springframework.stereotype.Component;

/** SpringBootTest adds this to its copy of the example. It prints what futures and callbacks do in a fat jar. */
@Component
public class Probe implements CommandLineRunner {
    private final Leasehold client;

    Probe(Leasehold client) {
        this.client = client;
    }

    @Override
    @Locked(value = "'probe:' + #arguments.length", waitFor = "1m")
    public void run(String... arguments) {
        System.out.println("running under " + CurrentLease.get().name());
        String name = UUID.randomUUID().toString();
        Lease lease = client.lock(name).acquireAsync().join();
        Throwable error = client.lock(name).acquireAsync(Duration.ofMillis(50)).handle((no, thrown) -> thrown).join();
        System.out.println("the future failed with " + error.getClass().getName());

        CompletableFuture<LeaseLostException> lost = new CompletableFuture<>();
        lease.onLost(lost::complete).setDeadline(Duration.ofMillis(50));
        System.out.println("the callback got " + lost.join().reason());
        System.out.println("loaded by " + Leasehold.class.getClassLoader().getClass().getSimpleName());
    }
}
