package applications;

import com.zaxxer.hikari.HikariDataSource;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import javax.sql.DataSource;
import tools.jackson.databind.JsonNode;

/** The pools for one database and isolation level. Each opens at its first use, and serves later requests too. */
record Pools(JsonNode database, String isolation) {
    static final int SIZE = 3;

    private static final Map<List<Object>, DataSource> OPEN = new ConcurrentHashMap<>();

    DataSource usual() {
        return pool("usual", null);
    }

    DataSource elsewhere() {
        return pool("elsewhere", null);
    }

    DataSource ofTenant(String schema) {
        return pool(schema, schema);
    }

    private DataSource pool(String name, String schema) {
        return OPEN.computeIfAbsent(List.of(this, name), key -> create(schema));
    }

    private DataSource create(String schema) {
        String address = text("host") + ":" + text("port") + "/" + text("database");
        HikariDataSource pool = new HikariDataSource();
        if (text("dialect").equals("postgres")) {
            pool.setJdbcUrl("jdbc:postgresql://" + address + "?sslmode=disable");
        } else {
            pool.setJdbcUrl("jdbc:mariadb://" + address + "?allowPublicKeyRetrieval=true");
        }
        pool.setUsername(text("user"));
        pool.setPassword(text("password"));
        pool.setSchema(schema);
        pool.setTransactionIsolation("TRANSACTION_" + isolation.toUpperCase(Locale.ROOT).replace(' ', '_'));
        pool.setMaximumPoolSize(SIZE);
        pool.setMinimumIdle(0);
        pool.setConnectionTimeout(Caller.WAIT.toMillis());
        return pool;
    }

    private String text(String field) {
        return database.get(field).asString();
    }
}
