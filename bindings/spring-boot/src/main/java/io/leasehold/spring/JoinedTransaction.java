package io.leasehold.spring;

import io.leasehold.SpringScope;
import io.leasehold.SpringWork;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** A transaction of Spring that has work with {@code db}. It verifies the work before the commit, and then ends it. */
final class JoinedTransaction implements TransactionSynchronization {
    private static final Log LOG = LogFactory.getLog("io.leasehold.spring.transactions");
    private static final ThreadLocal<Map<ConnectionHolder, JoinedTransaction>> OPEN = new ThreadLocal<>();

    private final BoundConnection bound;
    private final ConnectionHolder holder;
    private final SpringScope scope;
    private final boolean isWatched;
    private final List<Member> members = new ArrayList<>();
    /** How many members had joined before each savepoint. */
    private final Map<Object, Integer> savepoints = new IdentityHashMap<>();
    private boolean isEnding;

    private static final class Member {
        private final String title;
        private final SpringWork.Part part;
        private final ChosenSchema schema;
        private final Consumer<Boolean> onEnd;
        private boolean isUndone;
        private boolean isVerified;
        private boolean isExempt;

        Member(String title, SpringWork.Part part, ChosenSchema schema, Consumer<Boolean> onEnd) {
            this.title = title;
            this.part = part;
            this.schema = schema;
            this.onEnd = onEnd;
        }
    }

    /** Stands in for {@link TransactionWatch} if the transaction's manager is not a bean. */
    private record LateCheck(JoinedTransaction transaction) implements TransactionSynchronization {
        @Override
        public void beforeCommit(boolean readOnly) {
            transaction.verify();
        }
    }

    private JoinedTransaction(BoundConnection bound) {
        this.bound = bound;
        holder = bound.holder();
        isWatched = BegunTransactions.of(holder) != null;
        scope = new SpringScope(bound.source().orElse(null), bound.connection(),
                lease -> LoadedObjects.refresh("the work of " + lease.name(), lease));
    }

    static JoinedTransaction of(BoundConnection bound) {
        JoinedTransaction known = find(bound.holder());
        if (known != null) {
            return known;
        }
        JoinedTransaction joined = new JoinedTransaction(bound);
        TransactionSynchronizationManager.registerSynchronization(joined);
        if (!joined.isWatched) {
            TransactionSynchronizationManager.registerSynchronization(new LateCheck(joined));
        }
        if (OPEN.get() == null) {
            OPEN.set(new IdentityHashMap<>());
        }
        OPEN.get().put(joined.holder, joined);
        return joined;
    }

    /** Returns {@code null} if the transaction has no work with {@code db}. */
    static JoinedTransaction find(ConnectionHolder holder) {
        Map<ConnectionHolder, JoinedTransaction> open = OPEN.get();
        return open == null ? null : open.get(holder);
    }

    /** Adds work. {@code onEnd} is told after the transaction whether it has taken effect. */
    SpringWork.Part add(String title, SpringWork work, ChosenSchema schema, Consumer<Boolean> onEnd)
            throws SQLException {
        SpringWork.Part part = work.joinIn(scope);
        members.add(new Member(title, part, schema, onEnd));
        return part;
    }

    /** Notes that the claim of a repeat is rolled back on purpose. The first call's own claim has the result. */
    void exempt(SpringWork.Part repeat) {
        members.stream().filter(member -> member.part == repeat).forEach(member -> member.isExempt = true);
    }

    boolean isEnding() {
        return isEnding;
    }

    /** Throws unless the commit would include all work. PostgreSQL's driver reports success for an aborted one. */
    void verify() {
        if (bound.transaction().isRollbackOnly()) {
            return;
        }
        bound.flush();
        for (Member member : members) {
            if (!member.isUndone && !member.isExempt) {
                Statements.run(member.title, () -> member.schema.within(member.part::verify));
                member.isVerified = true;
            }
        }
        scope.check();
    }

    /** The leases of locks are released by later callbacks, which need to know the outcome. */
    @Override
    public int getOrder() {
        return HIGHEST_PRECEDENCE + 1;
    }

    @Override
    public void suspend() {
        scope.setSuspended(true);
    }

    @Override
    public void resume() {
        scope.setSuspended(false);
    }

    @Override
    public void savepoint(Object savepoint) {
        savepoints.put(savepoint, members.size());
    }

    /** An unknown savepoint is older than all work. */
    @Override
    public void savepointRollback(Object savepoint) {
        for (Member member : members.subList(savepoints.getOrDefault(savepoint, 0), members.size())) {
            member.isUndone = true;
        }
    }

    @Override
    public void beforeCompletion() {
        isEnding = true;
        scope.noteEnding();
        if (isWatched) {
            return;
        }
        // Work that a callback has added during the commit would otherwise get no marker.
        for (Member member : members) {
            if (!member.isUndone && !member.isVerified) {
                Statements.run(member.title, () -> member.schema.within(member.part::confirm));
            }
        }
    }

    @Override
    public void afterCompletion(int status) {
        OPEN.get().remove(holder);
        if (OPEN.get().isEmpty()) {
            OPEN.remove();
        }
        try {
            // Later work ends first, since each restores the session's settings as it found them.
            for (int index = members.size() - 1; index >= 0; index--) {
                end(members.get(index), status == STATUS_COMMITTED);
            }
        } finally {
            scope.end();
        }
    }

    private static void end(Member member, boolean isCommitted) {
        boolean hasEffect = false;
        try {
            try {
                hasEffect = member.part.complete(isCommitted && !member.isUndone);
            } finally {
                member.onEnd.accept(hasEffect);
            }
        } catch (RuntimeException error) {
            LOG.error("cannot end " + member.title + " after its transaction", error);
        }
    }
}
