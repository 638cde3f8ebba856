package applications;

import com.zaxxer.hikari.HikariDataSource;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import javax.sql.DataSource;
import tools.jackson.databind.JsonNode;

/** The pools for one request. Each opens at its first use, and serves later requests with the same settings too. */
record Pools(JsonNode database, String isolation, int size, boolean isAutoCommit) {
    static final int SIZE = 3;

    private static final Map<Key, HikariDataSource> OPEN = new ConcurrentHashMap<>();

    private record Key(Pools pools, String name) {
    }

    static Pools of(Request request) {
        // Each caller then holds two connections.
        int size = request.has("transactional", "REQUIRES_NEW") ? 4 * SIZE : SIZE;
        String isolation = request.has("transactional", "isolation") ? "read committed" : request.isolation();
        return new Pools(request.json().get("database"), isolation, size, !request.has("pool", "without auto-commit"));
    }

    /** Closes this database's pools with other settings, because its server has too few connections for all. */
    void closeOthers() {
        for (Key key : List.copyOf(OPEN.keySet())) {
            Pools other = key.pools();
            if (!other.equals(this) && other.database.equals(database)) {
                OPEN.remove(key).close();
            }
        }
    }

    boolean isPostgres() {
        return text("dialect").equals("postgres");
    }

    /** Returns the isolation level as in the names of constants, such as {@code READ_COMMITTED}. */
    static String constantOf(String isolation) {
        return isolation.toUpperCase(Locale.ROOT).replace(' ', '_');
    }

    DataSource usual() {
        // Hikari undoes a caller's setSchema only if the pool has a schema. Setting that would begin a transaction.
        return pool("usual", isPostgres() && isAutoCommit ? "public" : null);
    }

    DataSource elsewhere() {
        return pool("elsewhere", null);
    }

    DataSource ofTenant(String searchPath) {
        return pool(searchPath, searchPath);
    }

    private DataSource pool(String name, String schema) {
        return OPEN.computeIfAbsent(new Key(this, name), key -> create(schema));
    }

    private HikariDataSource create(String schema) {
        String address = text("host") + ":" + text("port") + "/" + text("database");
        HikariDataSource pool = new HikariDataSource();
        if (isPostgres()) {
            pool.setJdbcUrl("jdbc:postgresql://" + address + "?sslmode=disable");
        } else {
            pool.setJdbcUrl("jdbc:mariadb://" + address + "?allowPublicKeyRetrieval=true");
        }
        pool.setUsername(text("user"));
        pool.setPassword(text("password"));
        if (schema != null && schema.contains(",")) {
            pool.addDataSourceProperty("currentSchema", schema);
        } else {
            pool.setSchema(schema);
        }
        pool.setAutoCommit(isAutoCommit);
        pool.setTransactionIsolation("TRANSACTION_" + constantOf(isolation));
        pool.setMaximumPoolSize(size);
        pool.setMinimumIdle(0);
        pool.setConnectionTimeout(Caller.WAIT.toMillis());
        return pool;
    }

    private String text(String field) {
        return database.get(field).asString();
    }
}
