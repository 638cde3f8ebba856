package io.leasehold;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicLong;

/** An open database transaction of one thread, which keeps the locks that are used inside it until it ends. */
abstract class Keeper {
    static final String UNRECORDED_ADVICE = "for an effect outside the database, add withoutDb(); otherwise give it db"
            + " (in(dataSource), or in Spring a LeaseholdTemplate), or begin the transaction inside its work";

    /** JTA may end a transaction on another thread, which must take it out of its own thread's list. */
    private static final ThreadLocal<List<Keeper>> OPEN = ThreadLocal.withInitial(CopyOnWriteArrayList::new);
    private static final AtomicLong LAST_ID = new AtomicLong();

    private final long id = LAST_ID.incrementAndGet();
    private final List<Keeper> ofItsThread = OPEN.get();
    /** It is {@code null} until the thread takes a lock while the transaction is open. */
    private volatile KeptLocks kept;

    Keeper() {
        ofItsThread.add(this);
    }

    /** Returns the transactions of this thread that are known so far, including suspended ones. */
    static List<Keeper> known() {
        return List.copyOf(OPEN.get());
    }

    /** Returns whether this thread has any open transaction, even a suspended one. */
    static boolean isAnyOpen() {
        return !current().isEmpty() || !OPEN.get().isEmpty();
    }

    /** Returns whether what this thread writes now can still be rolled back. */
    static boolean isAnyCurrent() {
        return WorkScope.working() != null || Spring.isTransactionOpen();
    }

    /** Returns the machine that this thread's open transactions share. There must be such a transaction. */
    static KeptLocks keptLocks() {
        List<Keeper> open = known();
        KeptLocks shared = open.stream().map(keeper -> keeper.kept).filter(Objects::nonNull).findFirst()
                .orElseGet(KeptLocks::new);
        for (int index = 0; index < open.size(); index++) {
            Keeper keeper = open.get(index);
            if (keeper.kept == null) {
                keeper.kept = shared;
                shared.begin();
                keeper.joined(shared, open.subList(0, index));
            }
        }
        return shared;
    }

    /** Makes the current transactions keep a lease without {@code db}, and roll back if it is lost. */
    static void keepInCurrent(LeaseLock lock, Lease lease) {
        for (Keeper keeper : current()) {
            if (keeper.keep(lock, lease)) {
                lease.parts().forEach(keeper::watch);
            }
        }
    }

    /** Throws if a current transaction would read data from before a lock that it takes now. */
    static void refuseOldSnapshot(LeaseLock lock) {
        if (current().stream().anyMatch(Keeper::hasSnapshot)) {
            Mistakes.atCaller("old-snapshot", Mistakes.Moment.BEFORE, lock.client().isStrict(), Map.of(
                    "name", String.join(", ", lock.names()),
                    "advice", "if the lock guards something outside the database, say so with withoutDb; otherwise use"
                            + " READ COMMITTED, take the lock before the transaction, or give it db"));
        }
    }

    /** Throws if a call or a job without {@code db} would stay done after a rollback of a current transaction. */
    static void refuseUnrecordedWork(String name, String advice) {
        if (isAnyCurrent()) {
            Mistakes.atCaller("done-before-commit", Mistakes.Moment.BEFORE, false,
                    Map.of("name", name, "advice", advice));
        }
    }

    /** Returns the transactions in which this thread can write now. Spring's becomes known by that. */
    private static List<Keeper> current() {
        List<Keeper> current = new ArrayList<>();
        WorkScope working = WorkScope.working();
        if (working != null) {
            current.add(working);
        }
        if ((working == null || !working.isSprings()) && Spring.isTransactionOpen()) {
            current.add(SpringTransaction.keeper());
        }
        return current;
    }

    /** Returns whether the transaction may go on reading the data of an earlier time. */
    abstract boolean hasSnapshot();

    /** Makes a loss of a grant without {@code db} stop the commit. It may be called repeatedly. */
    abstract void watch(Lease part);

    /** Runs when the transaction begins to use the machine. {@code around} has those that began before it. */
    void joined(KeptLocks shared, List<Keeper> around) {
    }

    final long id() {
        return id;
    }

    final boolean isOpen() {
        return ofItsThread.contains(this);
    }

    /** Returns the machine, or {@code null} if the transaction has not needed it. */
    final KeptLocks kept() {
        return kept;
    }

    /** Asks that a lease last until this transaction ends, and returns whether it will. */
    final boolean keep(LeaseLock lock, Lease lease) {
        return keptLocks().keep(lock, lease, this);
    }

    /** Releases the kept leases. It throws nothing, because the work may be committed. */
    void end() {
        ofItsThread.remove(this);
        KeptLocks shared = kept;
        kept = null;
        if (shared != null) {
            shared.end(this);
        }
    }
}
