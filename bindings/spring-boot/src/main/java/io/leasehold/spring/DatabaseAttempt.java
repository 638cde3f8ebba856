package io.leasehold.spring;

import io.leasehold.SpringWork;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.commons.logging.LogFactory;

/**
 * One try of a method with {@code db}, in its transaction. Any exception rolls that back, also a checked one.
 *
 * <p>If an aspect could choose a tenant with tables of its own, the claims and fences come last before the method.
 * Otherwise they come first, so that no aspect runs for a repeat. The work ends outside the aspects, so what they
 * return is the stored result, and only what they throw is a failure.
 */
final class DatabaseAttempt {
    private final List<DatabaseRun> runs;
    private final String title;
    private final BoundConnection bound;
    private final JoinedTransaction transaction;
    private final ChosenSchema schema;
    /** The work that must be closed or aborted, with the innermost first. */
    private final Deque<Opened> opened = new ArrayDeque<>();
    private Phase phase = Phase.BEFORE_CLAIM;
    private boolean isFresh;
    private SpringWork.Part repeat;
    private Object earlierResult;
    private Throwable refusal;

    private enum Phase { BEFORE_CLAIM, CLAIMED, DONE_EARLIER, REFUSED }

    private record Opened(DatabaseRun run, SpringWork.Part part) {
    }

    DatabaseAttempt(List<DatabaseRun> runs) {
        this.runs = runs;
        title = runs.get(0).title();
        bound = Statements.get(title, () -> BoundConnection.current(title));
        transaction = JoinedTransaction.of(bound);
        schema = new ChosenSchema(bound.connection());
    }

    /** Runs a method without inner aspects. {@code isFirst} says that no advice has run since its transaction began. */
    Object runDirectly(Body body, boolean isFirst) throws Throwable {
        isFresh = isFirst && bound.status().isNewTransaction();
        return run(() -> enter(body), () -> { });
    }

    /** Runs the aspects of a method. The last one leads to {@link #enterFromAdvice}. */
    Object runThroughAdvice(Body advice) throws Throwable {
        Connection connection = bound.connection();
        boolean isEmpty = bound.status().isNewTransaction() || LazyRoute.isUnopened(connection);
        if (!LazyRoute.isUndecided(bound)
                && Statements.get(title, () -> schema.noteOriginal(bound.source().orElse(null)))) {
            return run(() -> enter(advice), () -> { });
        }
        // The aspects may flush the changes of the caller's entities, and a rollback would then lose those.
        if (runs.stream().allMatch(run -> run.kind() == DatabaseRun.Kind.LOCK) || LoadedObjects.haveChanges()) {
            return run(advice, () -> { });
        }
        // A release would also remove the later savepoint by which the commit verifies the work.
        Savepoint start = isEmpty ? null : Statements.get(title, connection::setSavepoint);
        return run(advice, () -> undoAdvice(start));
    }

    /** Runs the method's own code. An aspect that retries calls this more than once. */
    Object enterFromAdvice(Body body) throws Throwable {
        try {
            return enter(() -> {
                reportSharedKeys();
                return body.proceed();
            });
        } finally {
            noteSchema();
        }
    }

    private Object run(Body body, Statements.Action onRepeat) throws Throwable {
        try {
            Object value = proceed(body);
            if (phase == Phase.DONE_EARLIER && opened.isEmpty()) {
                Statements.run(title, onRepeat);
            }
            return close(value);
        } catch (Throwable failure) {
            while (!opened.isEmpty()) {
                opened.pop().part().abort(failure);
            }
            bound.status().setRollbackOnly();
            throw failure;
        }
    }

    private Object proceed(Body body) throws Throwable {
        Object value = null;
        try {
            value = LockedCall.finished(body.proceed());
        } catch (Throwable failure) {
            if (phase == Phase.BEFORE_CLAIM || phase == Phase.CLAIMED) {
                throw failure;
            }
        }
        // An aspect may have answered without the method.
        claimOnce();
        if (phase == Phase.REFUSED) {
            throw refusal;
        }
        if (phase == Phase.DONE_EARLIER) {
            return earlierResult;
        }
        return value;
    }

    private Object enter(Body body) throws Throwable {
        Optional<LazyRoute> route = LazyRoute.of(title, bound);
        claimOnce();
        if (phase != Phase.CLAIMED) {
            throw new NotRun(title);
        }
        return route.isPresent() ? route.get().watch(body) : body.proceed();
    }

    private void claimOnce() {
        if (phase != Phase.BEFORE_CLAIM) {
            return;
        }
        try {
            Statements.run(title, () -> schema.claim(() -> phase = claim()));
        } catch (RuntimeException | Error failure) {
            phase = Phase.REFUSED;
            refusal = failure;
        }
    }

    private Phase claim() {
        for (DatabaseRun run : runs) {
            SpringWork.Part part = run.join(transaction, schema);
            if (!run.open(part, isFresh)) {
                repeat = part;
                earlierResult = part.replay();
                return Phase.DONE_EARLIER;
            }
            opened.push(new Opened(run, part));
        }
        return Phase.CLAIMED;
    }

    private Object close(Object returned) {
        if (SpringWork.isFailure(returned)) {
            while (!opened.isEmpty()) {
                opened.pop().part().abort(new IllegalStateException(title + " has returned a failure"));
            }
            bound.status().setRollbackOnly();
            return returned;
        }
        Object value = returned;
        while (!opened.isEmpty()) {
            // The flush sets versions and generated values, which the stored result must have.
            if (opened.peek().run().kind() == DatabaseRun.Kind.CALL && !bound.status().isRollbackOnly()) {
                bound.flush();
            }
            value = close(opened.pop(), value);
        }
        return value;
    }

    private Object close(Opened work, Object value) {
        AtomicReference<Object> result = new AtomicReference<>();
        Statements.run(work.run().title(), () -> schema.within(() -> result.set(work.part().close(value))));
        return result.get();
    }

    private void reportSharedKeys() {
        Statements.get(title, schema::sharingDatabase).ifPresent(database -> {
            if (runs.stream().anyMatch(run -> run.kind() != DatabaseRun.Kind.LOCK && !run.name().contains(database))) {
                Reports.inWork("changed-tenant", title, Map.of("function", title, "setting", "its database",
                        "advice", "choose the tenant before the call, create Leasehold's tables in " + database
                                + ", or put that name into the key, which repeats finished work"));
            }
        });
    }

    private void noteSchema() {
        try {
            schema.note();
        } catch (SQLException aborted) {
            LogFactory.getLog(DatabaseAttempt.class).debug("the transaction of " + title + " has failed", aborted);
        }
    }

    /** A repeat must not commit again what an aspect writes before the method. Spring's rollback would fail a job. */
    private void undoAdvice(Savepoint start) throws SQLException {
        // Entities that are still unflushed would be written by the commit.
        bound.flush();
        if (start == null) {
            bound.connection().rollback();
        } else {
            bound.connection().rollback(start);
            transaction.exempt(repeat);
        }
    }
}
