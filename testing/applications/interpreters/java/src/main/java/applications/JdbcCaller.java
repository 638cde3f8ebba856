package applications;

import applications.Values.PlannedFailure;
import io.leasehold.DatabaseLock;
import io.leasehold.JobResult;
import io.leasehold.LeaseLock;
import io.leasehold.Leasehold;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.EnumMap;
import java.util.Map;
import java.util.concurrent.Callable;
import javax.sql.DataSource;
import tools.jackson.databind.JsonNode;

/** An application on plain JDBC, with a pool for each tenant. */
final class JdbcCaller extends Caller {
    private static final Map<Request.Mode, Leasehold> CLIENTS = new EnumMap<>(Request.Mode.class);

    private final Pools pools;
    private DataSource pool;
    /** It is {@code null} outside work with {@code db}, where each statement borrows a connection. */
    private Connection workConnection;

    JdbcCaller(Request request) {
        super(request, CLIENTS.computeIfAbsent(request.mode(), mode -> connect(mode, request.store())));
        pools = Pools.of(request);
        pool = pools.usual();
    }

    private static Leasehold connect(Request.Mode mode, String store) {
        return switch (mode) {
            case PLAIN -> null;
            case LENIENT -> Leasehold.connect(store);
            case STRICT -> Leasehold.builder().url(store).strict(true).connect();
        };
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
    Object call(String name, Callable<Object> body) throws Exception {
        if (request.isPlain()) {
            return plainTransaction(body);
        }
        return client.idempotent(name).ttl(TTL).waitFor(WAIT).in(pool)
                .run((lease, lent) -> (String) runOn(lent, body));
    }

    @Override
    Object job(String name, String period, Callable<Object> body) throws Exception {
        if (request.isPlain()) {
            return plainTransaction(body);
        }
        JobResult<Object> result = jobOf(name, period).in(pool).run((run, lent) -> runOn(lent, body));
        return result instanceof JobResult.Ran<Object> ran ? ran.value() : null;
    }

    @Override
    Object lock(String name, boolean hasDb, Callable<Object> body) throws Exception {
        if (request.isPlain()) {
            return hasDb ? plainTransaction(body) : body.call();
        }
        LeaseLock lock = client.lock(name).ttl(TTL);
        if (hasDb) {
            return lock.in(pool).run(WAIT, (lease, lent) -> runOn(lent, body));
        }
        return lock.run(WAIT, lease -> body.call());
    }

    @Override
    Object takeWithDb(Take take, Callable<Object> body) throws Exception {
        DatabaseLock lock = take.lockOf(client).in(pool);
        if (take.waitLimit() == null) {
            return lock.run((lease, lent) -> runOn(lent, body));
        }
        return lock.run(take.waitLimit(), (lease, lent) -> runOn(lent, body));
    }

    @Override
    void elsewhere(Callable<Object> body) throws Exception {
        DataSource outer = pool;
        pool = pools.elsewhere();
        try {
            runOn(null, body);
        } finally {
            pool = outer;
        }
    }

    @Override
    Object savepoint(Callable<Object> body) throws Exception {
        try {
            return underSavepoint(body);
        } catch (PlannedFailure planned) {
            return null;
        }
    }

    @Override
    void tenant(String name) {
        if (request.option("tenant").isEmpty()) {
            pool = pools.ofTenant(name);
        }
    }

    @Override
    void noteElsewhere(String name) throws SQLException {
        try (Connection other = pools.elsewhere().getConnection()) {
            execute(other, INSERT_NOTE, name);
        }
    }

    @Override
    void runOwnStep(JsonNode step, Callable<Object> body) throws Exception {
        switch (step.get("do").asString()) {
            case "set_schema" -> workConnection.setSchema(step.get("name").asString());
            case "disable_auto_commit" -> workConnection.setAutoCommit(false);
            case "batch" -> insertBatch(step.get("names"));
            default -> super.runOwnStep(step, body);
        }
    }

    private void insertBatch(JsonNode names) throws SQLException {
        try (PreparedStatement insert = workConnection.prepareStatement(INSERT_NOTE)) {
            for (JsonNode name : names) {
                insert.setString(1, name.asString());
                insert.addBatch();
            }
            insert.executeBatch();
        }
    }

    /** The twin of work with {@code db}. */
    private Object plainTransaction(Callable<Object> body) throws Exception {
        if (workConnection != null) {
            return underSavepoint(body);
        }
        // Hikari rolls back what has not been committed.
        try (Connection borrowed = pool.getConnection()) {
            borrowed.setAutoCommit(false);
            Object value = runOn(borrowed, body);
            borrowed.commit();
            return value;
        }
    }

    private Object underSavepoint(Callable<Object> body) throws Exception {
        Savepoint savepoint = workConnection.setSavepoint();
        try {
            Object value = body.call();
            workConnection.releaseSavepoint(savepoint);
            return value;
        } catch (Exception failure) {
            try {
                workConnection.rollback(savepoint);
            } catch (SQLException afterCommit) {
                failure.addSuppressed(afterCommit);
            }
            throw failure;
        }
    }

    private Object runOn(Connection lent, Callable<Object> body) throws Exception {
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
