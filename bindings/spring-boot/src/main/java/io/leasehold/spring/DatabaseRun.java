package io.leasehold.spring;

import io.leasehold.BusyException;
import io.leasehold.JobResult;
import io.leasehold.Lease;
import io.leasehold.SpringWork;
import java.util.Map;
import java.util.Optional;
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

    String title() {
        return title;
    }

    String name() {
        return work.lease().name();
    }

    Kind kind() {
        return kind;
    }

    /** Returns whether this is an idempotent call, and the lease is that of its key. */
    boolean hasKey(Lease lease) {
        return kind == Kind.CALL && work.lease() == lease;
    }

    /** Adds the work to the method's transaction. */
    SpringWork.Part join(JoinedTransaction transaction, ChosenSchema schema) {
        SpringWork.Part part = Statements.get(title, () -> transaction.add(title, work, schema, this::end));
        openParts++;
        return part;
    }

    /** Claims the row or passes the fence, and returns whether the work must be done. */
    boolean open(SpringWork.Part part, boolean isFresh) {
        try {
            boolean isDue = Statements.get(title, () -> part.open(isFresh));
            if (!isDue && kind == Kind.JOB) {
                skip = part.skip();
            }
            return isDue;
        } catch (BusyException blocked) {
            busy = blocked;
            throw blocked;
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
