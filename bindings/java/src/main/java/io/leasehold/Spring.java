package io.leasehold;

import java.util.Optional;

/** Which parts of Spring the application has. The classes that use a part must not be loaded without it. */
final class Spring {
    static final boolean HAS_JDBC = find("org.springframework.jdbc.datasource.ConnectionHolder").isPresent();

    private static final boolean HAS_TRANSACTIONS =
            find("org.springframework.transaction.support.TransactionSynchronizationManager").isPresent();

    private Spring() {
    }

    /** Returns whether this thread has a transaction of the application that may still commit changes. */
    static boolean isTransactionOpen() {
        return HAS_TRANSACTIONS && SpringTransaction.mayCommit();
    }

    static Optional<Class<?>> find(String type) {
        try {
            return Optional.of(Class.forName(type, false, Spring.class.getClassLoader()));
        } catch (ClassNotFoundException | LinkageError absent) {
            return Optional.empty();
        }
    }
}
