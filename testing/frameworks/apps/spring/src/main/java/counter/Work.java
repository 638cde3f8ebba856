package counter;

import io.leasehold.spring.Locked;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;

/** The methods that hold locks. */
@Service
public class Work {
    private final JdbcTemplate db;

    Work(JdbcTemplate db) {
        this.db = db;
    }

    @Locked(value = "'counter'", waitFor = "5m")
    @Transactional(rollbackFor = InterruptedException.class)
    public String increment(String request, long millis) throws InterruptedException {
        long value = db.queryForObject("SELECT value FROM counter", Long.class);
        Thread.sleep(millis);
        db.update("UPDATE counter SET value = ?", value + 1);
        db.update("INSERT INTO increments VALUES (?, ?)", request, System.getenv("INSTANCE"));
        return "done";
    }

    @Locked(value = "'order:' + #order", waitFor = "5m")
    public String ship(long order, long millis) throws InterruptedException {
        Thread.sleep(millis);
        return "done";
    }
}
