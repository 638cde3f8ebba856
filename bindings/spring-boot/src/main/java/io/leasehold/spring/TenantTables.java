package io.leasehold.spring;

import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.util.Collections;
import java.util.List;
import java.util.Set;
import java.util.WeakHashMap;
import javax.sql.DataSource;

/** Finds out whether tenants have their own copies of the tables of {@code db}. */
final class TenantTables {
    private static final List<String> TABLES = List.of("leasehold_done", "leasehold_fence");
    private static final Set<String> MYSQLS_OWN = Set.of("information_schema", "mysql", "performance_schema", "sys");
    private static final String MISSING_TABLE = "42S02";
    /** The first tenant can be added at any time, so only the answer "yes" is remembered. */
    private static final Set<DataSource> WITH_TENANTS =
            Collections.synchronizedSet(Collections.newSetFromMap(new WeakHashMap<>()));

    private TenantTables() {
    }

    static boolean isPostgres(Connection connection) throws SQLException {
        return connection.getMetaData().getDatabaseProductName().equals("PostgreSQL");
    }

    /** Returns whether another schema, database or role could show the connection other keys than it sees now. */
    static boolean mayExist(DataSource source, Connection connection) throws SQLException {
        if (WITH_TENANTS.contains(source)) {
            return true;
        }
        boolean mayExist = switch (connection.getMetaData().getDatabaseProductName()) {
            case "PostgreSQL" -> isTrue(connection, "SELECT EXISTS (SELECT FROM pg_catalog.pg_class"
                    + " WHERE relname IN ('leasehold_done', 'leasehold_fence') AND (relrowsecurity"
                    + " OR NOT pg_table_is_visible(oid) OR NOT has_table_privilege(oid, 'INSERT')))");
            case "SQLite" -> false;
            default -> connection.getCatalog() == null || areInAnotherDatabase(connection);
        };
        if (mayExist) {
            WITH_TENANTS.add(source);
        }
        return mayExist;
    }

    /** Returns whether the connection's current schema or database has one of the tables. */
    static boolean areVisible(Connection connection) throws SQLException {
        if (isPostgres(connection)) {
            return isTrue(connection,
                    "SELECT coalesce(to_regclass('leasehold_done'), to_regclass('leasehold_fence')) IS NOT NULL");
        }
        for (String table : TABLES) {
            // Unlike a look into MySQL's catalog, this query starts no snapshot.
            try (Statement statement = connection.createStatement()) {
                return statement.execute("SELECT 1 FROM " + table + " LIMIT 0");
            } catch (SQLException failure) {
                if (!MISSING_TABLE.equals(failure.getSQLState())) {
                    throw failure;
                }
            }
        }
        return false;
    }

    /** Reading MySQL's catalog starts the snapshot. The rollback drops it, if no table was used before. */
    private static boolean areInAnotherDatabase(Connection connection) throws SQLException {
        String own = connection.getCatalog();
        DatabaseMetaData catalog = connection.getMetaData();
        Savepoint start = connection.setSavepoint("leasehold_catalog");
        boolean isFound = false;
        try (ResultSet databases = catalog.getCatalogs()) {
            while (!isFound && databases.next()) {
                String database = databases.getString(1);
                isFound = !database.equals(own) && !MYSQLS_OWN.contains(database) && hasTables(catalog, database);
            }
        }
        connection.rollback(start);
        return isFound;
    }

    private static boolean hasTables(DatabaseMetaData catalog, String database) throws SQLException {
        try (ResultSet tables = catalog.getTables(database, null, "leasehold%", null)) {
            while (tables.next()) {
                if (TABLES.contains(tables.getString("TABLE_NAME"))) {
                    return true;
                }
            }
            return false;
        }
    }

    private static boolean isTrue(Connection connection, String query) throws SQLException {
        try (Statement statement = connection.createStatement(); ResultSet row = statement.executeQuery(query)) {
            return row.next() && row.getBoolean(1);
        }
    }
}
