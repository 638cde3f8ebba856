package io.leasehold.spring;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;

/**
 * The schema that an aspect has chosen for a method. The aspect may put the old one back when the method returns, and
 * Leasehold's later statements must still find the row that it has claimed.
 */
final class ChosenSchema {
    private final Connection connection;
    private boolean isPostgres;
    /** It is {@code null} if no advice runs between the method and Leasehold's statements. */
    private String chosen;

    ChosenSchema(Connection connection) {
        this.connection = connection;
    }

    /** Notes the connection's schema, or on MySQL its database. */
    void note() throws SQLException {
        isPostgres = connection.getMetaData().getDatabaseProductName().equals("PostgreSQL");
        chosen = current();
    }

    /** Runs statements in the schema that was noted. If they fail, the transaction rolls back. */
    void within(Statements.Action statements) throws SQLException {
        String other = otherSchema();
        if (other == null) {
            statements.run();
            return;
        }
        select(chosen);
        boolean hasFailed = true;
        try {
            statements.run();
            hasFailed = false;
        } finally {
            // PostgreSQL may have aborted the transaction, and its rollback undoes the choice.
            if (!(hasFailed && isPostgres)) {
                select(other);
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
        if (!isPostgres) {
            return connection.getCatalog();
        }
        try (Statement statement = connection.createStatement();
                ResultSet row = statement.executeQuery("SELECT current_setting('search_path')")) {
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
