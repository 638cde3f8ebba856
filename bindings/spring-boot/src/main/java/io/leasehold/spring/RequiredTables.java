package io.leasehold.spring;

import io.leasehold.SpringWork;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import javax.sql.DataSource;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;

/**
 * Finds a missing table of the annotations with {@code db}, for the health check. A false alarm would take a working
 * application out of service, so the table must be missing from every schema of the application's only database.
 */
final class RequiredTables {
    private final ListableBeanFactory beans;
    /** A table that was there once is not looked for again, so that a healthy check borrows no connection. */
    private final Set<String> found = ConcurrentHashMap.newKeySet();

    RequiredTables(ListableBeanFactory beans) {
        this.beans = beans;
    }

    /** Throws the error that the first call would get. */
    void check() {
        if (beans.getBean(IdempotentAdvisor.class).hasDatabaseUse()) {
            check("leasehold_done", true);
        }
        if (beans.getBean(LockedAdvisor.class).hasDatabaseUse() || beans.getBean(JobAdvisor.class).hasDatabaseUse()) {
            check("leasehold_fence", false);
        }
    }

    private void check(String table, boolean isForCalls) {
        if (found.contains(table) || beans.getBeanNamesForType(DataSource.class).length != 1) {
            return;
        }
        DataSource source = beans.getBean(DataSource.class);
        try {
            if (source.isWrapperFor(AbstractRoutingDataSource.class) || isInAnySchema(source, table)) {
                found.add(table);
            } else {
                SpringWork.probe(source, isForCalls);
            }
        } catch (SQLException outage) {
            LogFactory.getLog(RequiredTables.class).debug("the database has a health check of its own", outage);
        }
    }

    private static boolean isInAnySchema(DataSource source, String table) throws SQLException {
        try (Connection connection = source.getConnection();
                ResultSet tables = connection.getMetaData().getTables(null, null, table, null)) {
            return tables.next();
        }
    }
}
