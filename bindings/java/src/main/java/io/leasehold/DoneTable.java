package io.leasehold;

import java.sql.Connection;
import java.sql.SQLException;
import javax.sql.DataSource;

/** The table {@code leasehold_done}, in which a {@link DatabaseCall} or a {@link DatabaseJob} records its work. */
public final class DoneTable {
    private DoneTable() {
    }

    /**
     * Returns the SQL that creates the table, for a migration or {@link java.sql.Statement#executeUpdate(String)}.
     *
     * @param dialect the kind of database
     * @return one statement
     */
    public static String sql(Fence.Dialect dialect) {
        return Connections.sql(Arguments.required(dialect, "dialect"), "done_table");
    }

    /**
     * Deletes the rows that have expired. Nothing else does, so call it from a scheduled job.
     *
     * @param dataSource the database
     * @return the number of deleted rows
     * @throws SQLException if the database fails
     * @throws ConfigException if the table or a grant is missing
     */
    public static long sweep(DataSource dataSource) throws SQLException {
        NativeLibrary.load();
        Connection connection = Arguments.required(dataSource, "dataSource").getConnection();
        return OwnTransaction.runAlone(dataSource, connection, Transaction::ofSweep, Transaction.Phase.SWEEP).number();
    }
}
