package io.leasehold.spring;

import io.leasehold.FenceObserver;
import io.leasehold.Lease;
import io.leasehold.Mistakes;
import io.leasehold.SpringWork;
import java.sql.Connection;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicReference;
import javax.sql.DataSource;
import org.springframework.util.ClassUtils;

/** Makes a loss roll back a transaction of Spring in which the application has called {@link io.leasehold.Fence}. */
public final class TransactionFences implements FenceObserver {
    private static final boolean HAS_JDBC = ClassUtils.isPresent(
            "org.springframework.jdbc.datasource.ConnectionHolder", TransactionFences.class.getClassLoader());
    private static final ThreadLocal<Runnable> END_WATCH = new ThreadLocal<>();

    /** Creates the observer. {@link java.util.ServiceLoader} calls this. */
    public TransactionFences() {
    }

    @Override
    public Optional<DataSource> beforeFence(Optional<Lease> lease, Connection connection) {
        if (!Transactions.isOpen()) {
            return Optional.empty();
        }
        if (LoadedObjects.arePossible()) {
            watchLoadedObjects();
        }
        lease.ifPresent(held -> {
            Transactions.checkBeforeCommit(held, true);
            Transactions.aroundCommit(() -> { }, () -> SpringWork.noteCommit(held));
        });
        return HAS_JDBC ? BoundConnection.sourceOf(connection) : Optional.empty();
    }

    /** Each fence takes over from the one before, so that a batch keeps only one copy of its entities. */
    private static void watchLoadedObjects() {
        Runnable earlier = END_WATCH.get();
        if (earlier != null) {
            earlier.run();
        }
        AtomicReference<LoadedObjects> watched =
                new AtomicReference<>(LoadedObjects.watch("the fence at " + Mistakes.callerPlace()));
        Runnable end = () -> {
            try (LoadedObjects loaded = watched.getAndSet(null)) {
                if (loaded != null) {
                    loaded.check();
                }
            }
        };
        END_WATCH.set(end);
        Transactions.aroundCommit(end, () -> { });
        Transactions.afterCompletion(isCommitted -> {
            END_WATCH.remove();
            Optional.ofNullable(watched.getAndSet(null)).ifPresent(LoadedObjects::close);
        });
    }
}
