package io.leasehold.spring;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Optional;
import javax.sql.DataSource;

/**
 * The schema that an aspect has chosen for a method, or on MySQL the database. The aspect may put the old one back when
 * the method returns, and Leasehold's later statements must still find the row that it has claimed. A schema without
 * Leasehold's tables shares those of the schema in which the transaction began.
 */
final class ChosenSchema {
    private final Connection connection;
    private boolean isPostgres;
    /** The schema before the aspects. It is {@code null} if they may choose the connection itself. */
    private String original;
    /** Whether the work was claimed in the original schema, whatever the aspects choose. */
    private boolean isShared;
    /** It is {@code null} if Leasehold's statements can run in the connection's current schema. */
    private String chosen;

    ChosenSchema(Connection connection) {
        this.connection = connection;
    }

    /** Call it before the aspects. Returns whether no schema that they could choose has tables of its own. */
    boolean noteOriginal(DataSource source) throws SQLException {
        original = current();
        isShared = !TenantTables.mayExist(source, connection);
        return isShared;
    }

    /** Runs the claim in the current schema, or in the original one if only that has the tables. */
    void claim(Statements.Action statements) throws SQLException {
        String current = isShared || original == null ? null : current();
        if (current == null || current.equals(original) || TenantTables.areVisible(connection)) {
            statements.run();
            return;
        }
        isShared = true;
        runIn(original, current, statements);
    }

    /** Returns a database of MySQL that has been chosen, and has no tables. The engine reports PostgreSQL's schemas. */
    Optional<String> sharingDatabase() throws SQLException {
        if (!isShared || isPostgres) {
            return Optional.empty();
        }
        return Optional.ofNullable(current()).filter(database -> !database.equals(original));
    }

    /** Notes the schema in which the method has run. */
    void note() throws SQLException {
        String current = current();
        chosen = isShared && !isPostgres ? null : current;
    }

    /** Runs statements in the schema that was noted. If they fail, the transaction rolls back. */
    void within(Statements.Action statements) throws SQLException {
        String other = otherSchema();
        if (other == null) {
            statements.run();
        } else {
            runIn(isShared ? chosen + ", " + other : chosen, other, statements);
        }
    }

    private void runIn(String schema, String current, Statements.Action statements) throws SQLException {
        select(schema);
        boolean hasFailed = true;
        try {
            statements.run();
            hasFailed = false;
        } finally {
            // PostgreSQL may have aborted the transaction, and its rollback undoes the choice.
            if (!(hasFailed && isPostgres)) {
                select(current);
            }
        }
    }

    /** Returns {@code null} unless the connection is known to have left the chosen schema. */
    private String otherSchema() {
        try {
            String current = chosen == null ? null : current();
            return current == null || current.equals(chosen) ? null : current;
        } catch (SQLException explainedByTheNextStatement) {
            return null;
        }
    }

    /** JDBC's {@code getSchema} has only the first entry of PostgreSQL's search path. */
    private String current() throws SQLException {
        isPostgres = TenantTables.isPostgres(connection);
        if (!isPostgres) {
            return connection.getCatalog();
        }
        try (Statement statement = connection.createStatement();
                ResultSet row = statement.executeQuery("SHOW search_path")) {
            row.next();
            return row.getString(1);
        }
    }

    private void select(String schema) throws SQLException {
        if (!isPostgres) {
            connection.setCatalog(schema);
            return;
        }
        try (PreparedStatement set = connection.prepareStatement("SELECT set_config('search_path', ?, true)")) {
            set.setString(1, schema);
            set.execute();
        }
    }
}
