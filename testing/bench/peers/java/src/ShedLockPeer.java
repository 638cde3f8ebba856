import com.zaxxer.hikari.HikariDataSource;
import java.net.URI;
import java.time.Duration;
import java.time.Instant;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.provider.jdbctemplate.JdbcTemplateLockProvider;
import org.springframework.jdbc.core.JdbcTemplate;

/** Benchmarks ShedLock's JDBC provider, set up as its README shows. The only argument is a store URL. */
final class ShedLockPeer {
    /** More than HikariCP's default of 10, so that more commits can share a flush. */
    private static final int POOL_SIZE = 32;
    private static final Duration TTL = Duration.ofSeconds(30);

    private ShedLockPeer() {
    }

    public static void main(String[] args) {
        URI url = URI.create(args[0]);
        boolean postgres = url.getScheme().equals("postgres");
        String[] login = url.getUserInfo().split(":", 2);
        HikariDataSource pool = new HikariDataSource();
        String driver = postgres ? "postgresql" : "mariadb";
        pool.setJdbcUrl("jdbc:" + driver + "://" + url.getHost() + ":" + url.getPort() + url.getPath());
        pool.setUsername(login[0]);
        pool.setPassword(login[1]);
        pool.setMaximumPoolSize(POOL_SIZE);

        JdbcTemplate jdbc = new JdbcTemplate(pool);
        String time = postgres ? "TIMESTAMP" : "TIMESTAMP(3)";
        jdbc.execute("CREATE TABLE shedlock (name VARCHAR(64) NOT NULL, lock_until " + time + " NOT NULL, locked_at "
                + time + " NOT NULL, locked_by VARCHAR(255) NOT NULL, PRIMARY KEY (name))");
        LockProvider locks = new JdbcTemplateLockProvider(
                JdbcTemplateLockProvider.Configuration.builder().withJdbcTemplate(jdbc).usingDbTime().build());
        Peer.serve(Peer.onThreads(name -> {
            LockConfiguration lock = new LockConfiguration(Instant.now(), name, TTL, Duration.ZERO);
            locks.lock(lock).orElseThrow().unlock();
        }), 64, 30_000);
    }
}
