package io.leasehold.spring;

import io.leasehold.BusyException;
import io.leasehold.JobResult;
import io.leasehold.SpringWork;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;

/** The work of one annotation with {@code db}, from its lease to the end of the outermost transaction. */
final class DatabaseRun {
    /** The leases and runs that last until a transaction of this thread ends. */
    private static final ThreadLocal<Map<Key, Object>> HELD = ThreadLocal.withInitial(ConcurrentHashMap::new);

    private final String title;
    private final Kind kind;
    private final SpringWork work;
    private final Consumer<Boolean> onOutcome;
    private int openParts;
    private Runnable release = () -> { };
    private Throwable busy;
    private JobResult<Object> skip;

    private record Key(Class<?> type, String name) {
    }

    enum Kind { LOCK, JOB, CALL }

    /** {@code onOutcome} is told after each transaction whether the work has taken effect. */
    DatabaseRun(String title, Kind kind, SpringWork work, Consumer<Boolean> onOutcome) {
        this.title = title;
        this.kind = kind;
        this.work = work;
        this.onOutcome = onOutcome;
    }

    /** Returns what an earlier call in this thread's transaction holds for a name, or {@code null}. */
    static <T> T held(Class<T> type, String name) {
        return type.cast(HELD.get().get(new Key(type, name)));
    }

    /** Does the work in the method's transaction. Any exception rolls that back, also a checked one. */
    Object transact(Body body) throws Throwable {
        BoundConnection bound = Statements.get(title, () -> BoundConnection.current(title));
        try {
            SpringWork.Part part = Statements.get(title, () -> JoinedTransaction.of(bound).add(title, work, this::end));
            openParts++;
            if (kind != Kind.LOCK) {
                BegunTransactions.noteSafeToRepeat(bound.holder());
            }
            if (open(part)) {
                return perform(bound, part, body);
            }
            if (kind == Kind.JOB) {
                skip = part.skip();
            }
            return part.replay();
        } catch (Throwable failure) {
            bound.status().setRollbackOnly();
            throw failure;
        }
    }

    /** Returns the result of a job whose row says that it is done. */
    Optional<JobResult<Object>> skip() {
        return Optional.ofNullable(skip);
    }

    /** Returns whether an exception says that the work has not begun, because of another open transaction. */
    boolean isBlockedBy(Throwable failure) {
        return failure == busy;
    }

    /** Returns whether the work is in a transaction that has not ended. */
    boolean isOpen() {
        return openParts > 0;
    }

    /** Leaves the release to the end of the open transaction. */
    void holdUntilEnd(Runnable onEnd) {
        release = onEnd;
    }

    /** Leaves the release to the end of the open transaction. Until then, {@link #held} returns {@code holder}. */
    void holdUntilEnd(String name, Object holder, Runnable onEnd) {
        Map<Key, Object> held = HELD.get();
        Key key = new Key(holder.getClass(), name);
        held.put(key, holder);
        release = () -> {
            held.remove(key);
            onEnd.run();
        };
    }

    private boolean open(SpringWork.Part part) {
        try {
            return Statements.get(title, part::open);
        } catch (BusyException blocked) {
            busy = blocked;
            throw blocked;
        }
    }

    private Object perform(BoundConnection bound, SpringWork.Part part, Body body) throws Throwable {
        Object value;
        try {
            value = proceedWatched(bound, body);
            // The flush sets versions and generated values, which the stored result must have.
            if (kind == Kind.CALL && !SpringWork.isFailure(value) && !bound.status().isRollbackOnly()) {
                bound.flush();
            }
        } catch (Throwable failure) {
            part.abort(failure);
            throw failure;
        }
        if (SpringWork.isFailure(value)) {
            part.abort(new IllegalStateException(title + " has returned a failure"));
            bound.status().setRollbackOnly();
            return value;
        }
        return Statements.get(title, () -> part.close(value));
    }

    /** Runs the method, and warns if Spring has given it a connection outside its transaction. */
    private Object proceedWatched(BoundConnection bound, Body body) throws Throwable {
        boolean isBesideAnother = Statements.get(title, bound::isBesideAnother);
        Set<Object> earlier = BoundConnection.boundSources();
        try {
            return LockedCall.finished(body.proceed());
        } finally {
            if (isBesideAnother || !earlier.containsAll(BoundConnection.boundSources())) {
                Transactions.warnOnce("other-data-source", title, Map.of("function", title,
                        "advice", "name the transaction manager of the DataSource that it writes to in @Transactional,"
                                + " or give it to the LeaseholdTemplate"));
            }
        }
    }

    private void end(boolean hasEffect) {
        try {
            onOutcome.accept(hasEffect);
        } finally {
            if (--openParts == 0) {
                release.run();
            }
        }
    }
}
