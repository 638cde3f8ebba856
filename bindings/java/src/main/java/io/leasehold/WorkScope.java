package io.leasehold;

import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import javax.sql.DataSource;

/**
 * An open database transaction that has work with {@code db}, as the locks and calls on its thread find it. Only that
 * thread uses it.
 */
final class WorkScope extends Keeper {
    private static final ThreadLocal<WorkScope> WORKING = new ThreadLocal<>();
    /** It is longer than any limit that enclosing work can have, and the engine never loosens one. */
    private static final Duration NO_IDLE_LIMIT = Duration.ofDays(24);

    /** It is {@code null} if Spring does not show where the connection is from. */
    private final DataSource source;
    private final Connection connection;
    /** It is {@code null} unless Spring has begun the transaction. */
    private final SpringScope.Refresher refresher;
    /** The leases whose loss must stop the commit. An enclosing transaction may keep some of them. */
    private final Set<Lease> watched = new HashSet<>();
    /** The leases whose fences or rows this transaction has locked. */
    private final Set<Lease> claimed = new HashSet<>();
    /** The lock that has begun this transaction, and its lease. They are {@code null} for other work. */
    private LeaseLock ownLock;
    private Lease ownLease;
    private Transaction outermostWork;
    /** Whether the application is known to have sent no statement. */
    private boolean isFresh;
    private boolean isSuspended;
    private boolean isSpoiled;
    private boolean isEnding;

    WorkScope(DataSource source, Connection connection, SpringScope.Refresher refresher) {
        this.source = source;
        this.connection = connection;
        this.refresher = refresher;
        isFresh = !isSprings();
    }

    /** Returns this thread's open transactions that have work with {@code db}, including suspended ones. */
    static List<WorkScope> open() {
        return known().stream().filter(WorkScope.class::isInstance).map(WorkScope.class::cast).toList();
    }

    /** Returns the transaction whose work this thread is doing, or {@code null} if there is none or it is suspended. */
    static WorkScope working() {
        WorkScope scope = WORKING.get();
        return scope == null || scope.isSuspended || !scope.isOpen() ? null : scope;
    }

    /** Like {@link #working}, and also returns a transaction of Spring that goes on after its work has returned. */
    static WorkScope innermost() {
        List<WorkScope> open = open();
        WorkScope scope = open.isEmpty() ? null : open.get(open.size() - 1);
        return scope == null || scope.isSuspended || scope.isEnding ? null : scope;
    }

    /** Returns Spring's current transaction, or {@code null} if that has had no work with {@code db}. */
    static WorkScope ofSpring() {
        return open().stream().filter(scope -> scope.isSprings() && !scope.isSuspended).reduce((outer, inner) -> inner)
                .orElse(null);
    }

    /** Returns the outermost work that this thread is doing in each of its transactions. */
    static List<Transaction> runningWork() {
        return open().stream().map(scope -> scope.outermostWork).filter(Objects::nonNull).toList();
    }

    Connection connection() {
        return connection;
    }

    boolean isOf(DataSource other) {
        return source != null && source.equals(other);
    }

    boolean isSprings() {
        return refresher != null;
    }

    boolean isFresh() {
        return isFresh;
    }

    void noteStatement() {
        isFresh = false;
    }

    /** Refreshes what Spring's ORMs have loaded before a lock. Returns {@code null} for other transactions. */
    SpringScope.LoadedData refreshFor(Lease lease) {
        return isSprings() ? refresher.refresh(lease) : null;
    }

    void setSuspended(boolean suspended) {
        isSuspended = suspended;
    }

    /** Returns joining work as it must run here. Its default limit between statements must not cut an outer one. */
    Transaction.Subject admit(Transaction.Subject work) {
        if (outermostWork == null || work.maxIdle() != null) {
            return work;
        }
        return new Transaction.Subject(work.lease(), NO_IDLE_LIMIT, work.waitFor(), work.again());
    }

    /** Notes that this thread begins a piece of work. The result notes its end. */
    Runnable enter(Transaction work) {
        // Advice of the application may have moved the method to another thread.
        if (!open().contains(this)) {
            return () -> { };
        }
        Runnable resumePlainWork = PlainWork.suspend();
        WorkScope enclosing = WORKING.get();
        Transaction outermost = outermostWork;
        WORKING.set(this);
        if (outermost == null) {
            outermostWork = work;
        }
        return () -> {
            outermostWork = outermost;
            WORKING.set(enclosing);
            resumePlainWork.run();
        };
    }

    /** Notes the lock that has begun this transaction, so that its work can join that lock again. */
    void setOwnLock(LeaseLock lock, Lease lease) {
        ownLock = lock;
        ownLease = lease;
    }

    /** Takes a {@linkplain #keep kept} lease with {@code db} from its holder. Later locks may borrow it. */
    void takeOver(Lease lease) {
        watched.addAll(lease.parts());
        lease.leaveToKeepers();
    }

    @Override
    boolean hasSnapshot() {
        return outermostWork.hasSnapshot();
    }

    @Override
    void watch(Lease part) {
        if (watched.add(part) && !claimed.contains(part)) {
            outermostWork.keep(part);
        }
    }

    /** Notes that the failed work of a joined lock could not be undone. */
    void spoil() {
        isSpoiled = true;
    }

    /** Throws if the transaction must not commit. */
    void check() {
        watched.forEach(Lease::check);
        if (isSpoiled) {
            throw ConfigException.ofDatabase("the transaction has failed under a lock that had joined it",
                    "let database errors through, and do not commit or roll back inside the work");
        }
    }

    /** Notes that a lease's work locks its rows here. Throws if that would wait for this thread's own transaction. */
    void claim(Lease lease) throws SQLException {
        claimed.add(lease);
        if (kept() != null) {
            kept().noteFence(lease, this);
        }
        if (open().size() < 2) {
            return;
        }
        List<Long> inside = keptLocks().transactionsPastFence(lease);
        for (WorkScope other : open()) {
            if (other != this && !other.isEnding && inside.contains(other.id()) && isSameDatabase(other.connection)) {
                Native.invoke(Native::refuseOtherConnection, Native.NO_HANDLE, new Request().text(lease.name()));
            }
        }
    }

    /** Notes that the transaction is ending, so that work in a callback after its commit does not wait for it. */
    void noteEnding() {
        isEnding = true;
    }

    @Override
    void end() {
        if (kept() != null && ownLease != null && ownLease.block() != null) {
            ownLease.block().leave();
        }
        super.end();
    }

    @Override
    void joined(KeptLocks shared, List<Keeper> around) {
        claimed.forEach(lease -> shared.noteFence(lease, this));
        if (ownLease != null && !ownLease.isReleased()) {
            shared.adopt(ownLock, LeaseLock.Mode.BEGINS, ownLease, around);
            shared.keep(ownLock, ownLease, this);
        }
    }

    private boolean isSameDatabase(Connection other) throws SQLException {
        return Objects.equals(connection.getMetaData().getURL(), other.getMetaData().getURL())
                && Objects.equals(connection.getCatalog(), other.getCatalog())
                && Objects.equals(connection.getSchema(), other.getSchema());
    }
}
