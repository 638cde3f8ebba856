package reactive;

import io.leasehold.spring.CurrentLease;
import io.leasehold.spring.Locked;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.stereotype.Service;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Schedulers;

/** The methods that hold the lock. Each reads, pauses and writes, and has nothing but the lock to protect it. */
@Service
public class Counter {
    private static final String WRITE =
            "WITH written AS (UPDATE counter SET value = ?) INSERT INTO increments VALUES (?, ?)";

    private final JdbcTemplate db;

    Counter(JdbcTemplate db) {
        this.db = db;
    }

    @Locked("'counter'")
    public Mono<String> mono(String request, Duration pause) {
        return Mono.fromFuture(start(request, pause), true);
    }

    @Locked("'counter'")
    public CompletableFuture<String> future(String request, Duration pause) {
        return start(request, pause);
    }

    @Locked("'counter'")
    public Flux<String> flux(String request, Duration pause) {
        return Mono.fromFuture(start(request, pause), true).flux();
    }

    @Locked("'counter'")
    public String lockName() {
        return CurrentLease.get().name();
    }

    /** No cancellation reaches this work, so an early release would lose an update. */
    private CompletableFuture<String> start(String request, Duration pause) {
        return Mono.fromCallable(() -> {
            long value = db.queryForObject("SELECT value FROM counter", Long.class);
            Thread.sleep(pause.toMillis());
            db.update(WRITE, value + 1, request, System.getenv("INSTANCE"));
            return "done";
        }).subscribeOn(Schedulers.boundedElastic()).toFuture();
    }
}
