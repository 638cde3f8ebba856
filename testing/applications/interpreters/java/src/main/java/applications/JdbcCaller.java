package applications;

import io.leasehold.DatabaseLock;
import io.leasehold.JobResult;
import io.leasehold.LeaseLock;
import io.leasehold.Leasehold;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.concurrent.Callable;
import javax.sql.DataSource;

/** An application on plain JDBC, with a pool for each tenant. */
final class JdbcCaller extends Caller {
    private final Pools pools;
    private DataSource pool;
    /** It is {@code null} outside work with {@code db}, where each statement borrows a connection. */
    private Connection workConnection;

    JdbcCaller(Leasehold client, Pools pools) {
        super(client);
        this.pools = pools;
        pool = pools.usual();
    }

    @Override
    void update(String sql, Object... parameters) throws SQLException {
        query(sql, parameters);
    }

    @Override
    int query(String sql, Object... parameters) throws SQLException {
        if (workConnection != null) {
            return execute(workConnection, sql, parameters);
        }
        try (Connection borrowed = pool.getConnection()) {
            return execute(borrowed, sql, parameters);
        }
    }

    @Override
    String call(String name, Callable<String> body) throws Exception {
        return client.idempotent(name).ttl(TTL).waitFor(WAIT).in(pool).run((lease, lent) -> runOn(lent, body));
    }

    @Override
    String job(String name, Callable<String> body) throws Exception {
        JobResult<String> result = client.job(name).key("k").ttl(TTL).in(pool).run((run, lent) -> runOn(lent, body));
        return result instanceof JobResult.Ran<String> ran ? ran.value() : null;
    }

    @Override
    String lock(String name, boolean hasDb, Callable<String> body) throws Exception {
        LeaseLock lock = client.lock(name).ttl(TTL);
        if (hasDb) {
            return lock.in(pool).run(WAIT, (lease, lent) -> runOn(lent, body));
        }
        return lock.run(WAIT, lease -> body.call());
    }

    @Override
    String takeWithDb(Take take, Callable<String> body) throws Exception {
        DatabaseLock lock = take.lockOf(client).in(pool);
        if (take.waitLimit() == null) {
            return lock.run((lease, lent) -> runOn(lent, body));
        }
        return lock.run(take.waitLimit(), (lease, lent) -> runOn(lent, body));
    }

    @Override
    void elsewhere(Callable<String> body) throws Exception {
        DataSource outer = pool;
        pool = pools.elsewhere();
        try {
            runOn(null, body);
        } finally {
            pool = outer;
        }
    }

    @Override
    String savepoint(Callable<String> body) throws Exception {
        Savepoint savepoint = workConnection.setSavepoint();
        try {
            String value = body.call();
            workConnection.releaseSavepoint(savepoint);
            return value;
        } catch (PlannedFailure planned) {
            workConnection.rollback(savepoint);
            return null;
        }
    }

    @Override
    void tenant(String name) {
        pool = pools.ofTenant(name);
    }

    @Override
    void noteElsewhere(String name) throws SQLException {
        try (Connection other = pools.elsewhere().getConnection()) {
            execute(other, INSERT_NOTE, name);
        }
    }

    private String runOn(Connection lent, Callable<String> body) throws Exception {
        Connection outer = workConnection;
        workConnection = lent;
        try {
            return body.call();
        } finally {
            workConnection = outer;
        }
    }

    /** Returns the first value of a query, or else the count of changed rows. */
    private static int execute(Connection connection, String sql, Object... parameters) throws SQLException {
        try (PreparedStatement statement = connection.prepareStatement(sql)) {
            for (int index = 0; index < parameters.length; index++) {
                statement.setObject(index + 1, parameters[index]);
            }
            if (!statement.execute()) {
                return statement.getUpdateCount();
            }
            ResultSet rows = statement.getResultSet();
            rows.next();
            return rows.getInt(1);
        }
    }
}
