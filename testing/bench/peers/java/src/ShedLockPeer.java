import com.zaxxer.hikari.HikariDataSource;
import java.net.URI;
import java.time.Duration;
import java.time.Instant;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockingTaskExecutor;
import net.javacrumbs.shedlock.provider.jdbctemplate.JdbcTemplateLockProvider;
import org.springframework.jdbc.core.JdbcTemplate;

/** Benchmarks firings under ShedLock's JDBC provider, set up as its README shows. The argument is a PostgreSQL URL. */
final class ShedLockPeer {
    /** More than HikariCP's default of 10, so that more commits can share a flush. */
    private static final int POOL_SIZE = 32;
    private static final Duration TTL = Duration.ofSeconds(30);

    private ShedLockPeer() {
    }

    public static void main(String[] args) {
        Peer.serveFirings(url -> connect(URI.create(url)), args[0]);
    }

    private static Peer.Firing connect(URI url) {
        String[] login = url.getUserInfo().split(":", 2);
        HikariDataSource pool = new HikariDataSource();
        pool.setJdbcUrl("jdbc:postgresql://" + url.getHost() + ":" + url.getPort() + url.getPath());
        pool.setUsername(login[0]);
        pool.setPassword(login[1]);
        pool.setMaximumPoolSize(POOL_SIZE);

        JdbcTemplate jdbc = new JdbcTemplate(pool);
        jdbc.execute("CREATE TABLE IF NOT EXISTS shedlock (name VARCHAR(64) NOT NULL, lock_until TIMESTAMP NOT NULL,"
                + " locked_at TIMESTAMP NOT NULL, locked_by VARCHAR(255) NOT NULL, PRIMARY KEY (name))");
        // The pool fills in the background, which must not slow a round down.
        while (pool.getHikariPoolMXBean().getTotalConnections() < POOL_SIZE) {
            LockSupport.parkNanos(Duration.ofMillis(10).toNanos());
        }
        LockingTaskExecutor executor = new DefaultLockingTaskExecutor(new JdbcTemplateLockProvider(
                JdbcTemplateLockProvider.Configuration.builder().withJdbcTemplate(jdbc).usingDbTime().build()));
        return (job, key) -> {
            AtomicBoolean hasRun = new AtomicBoolean();
            Runnable work = () -> hasRun.set(true);
            executor.executeWithLock(work, new LockConfiguration(Instant.now(), job, TTL, Duration.ZERO));
            return hasRun.get();
        };
    }
}
