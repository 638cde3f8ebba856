import com.zaxxer.hikari.HikariDataSource;
import java.net.URI;
import java.time.Duration;
import java.time.Instant;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.LockingTaskExecutor;
import net.javacrumbs.shedlock.provider.jdbctemplate.JdbcTemplateLockProvider;
import org.springframework.jdbc.core.JdbcTemplate;

/** Benchmarks firings under ShedLock's JDBC provider, set up as its README shows. The argument is a PostgreSQL URL. */
final class ShedLockPeer {
    /** More than HikariCP's default of 10, so that more commits can share a flush. */
    private static final int POOL_SIZE = 32;
    /** As many connections as a Leasehold client opens at most for its requests. */
    private static final int EQUAL_POOL_SIZE = 11;
    private static final int WARM_UP_FIRINGS = 30_000;
    private static final Duration TTL = Duration.ofSeconds(30);

    private ShedLockPeer() {
    }

    public static void main(String[] args) {
        URI url = URI.create(args[0]);
        Peer.serveFirings(connect(url, POOL_SIZE), connect(url, EQUAL_POOL_SIZE), WARM_UP_FIRINGS);
    }

    private static Peer.Firing connect(URI url, int poolSize) {
        String[] login = url.getUserInfo().split(":", 2);
        HikariDataSource pool = new HikariDataSource();
        pool.setJdbcUrl("jdbc:postgresql://" + url.getHost() + ":" + url.getPort() + url.getPath());
        pool.setUsername(login[0]);
        pool.setPassword(login[1]);
        pool.setMaximumPoolSize(poolSize);

        JdbcTemplate jdbc = new JdbcTemplate(pool);
        jdbc.execute("CREATE TABLE IF NOT EXISTS shedlock (name VARCHAR(64) NOT NULL, lock_until TIMESTAMP NOT NULL,"
                + " locked_at TIMESTAMP NOT NULL, locked_by VARCHAR(255) NOT NULL, PRIMARY KEY (name))");
        // The pool fills in the background, which must not slow a round down.
        while (pool.getHikariPoolMXBean().getTotalConnections() < poolSize) {
            LockSupport.parkNanos(Duration.ofMillis(10).toNanos());
        }
        return firingUnder(new JdbcTemplateLockProvider(
                JdbcTemplateLockProvider.Configuration.builder().withJdbcTemplate(jdbc).usingDbTime().build()));
    }

    static Peer.Firing firingUnder(LockProvider provider) {
        LockingTaskExecutor executor = new DefaultLockingTaskExecutor(provider);
        return (job, key) -> {
            AtomicBoolean hasRun = new AtomicBoolean();
            Runnable work = () -> hasRun.set(true);
            executor.executeWithLock(work, new LockConfiguration(Instant.now(), job, TTL, Duration.ZERO));
            return hasRun.get();
        };
    }
}
