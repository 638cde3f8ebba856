package io.leasehold;

import io.leasehold.LeaseLock.Mode;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;

/**
 * The engine's machine for the locks inside one thread's open transactions. {@code kept/machine.rs} decides what is
 * lent, how long a lock waits and when a lease ends. This class owns the leases, which the machine knows by number.
 */
final class KeptLocks {
    /** Only one thread takes locks here, so a block never waits for its turn. */
    private static final long THIS_THREAD = 1;
    /** All connections count as one, because Spring has none yet when it takes a lock. See {@link #noteFence}. */
    private static final long ANY_CONNECTION = 1;
    private static final long NONE = 0;

    private final long handle = Native.invoke(Native::newKeptLocks, Native.NO_HANDLE).number();
    private final AtomicLong lastBlock = new AtomicLong();
    /** Each lease, by the block that has acquired it. */
    private final Map<Long, Lease> leases = new ConcurrentHashMap<>();
    /** A block without names for each lease with {@code db}. It lends nothing, and only records the fences. */
    private final Map<Lease, Long> fences = new HashMap<>();
    /** The number of transactions and blocks that have not ended. The last one frees the machine. */
    private final AtomicInteger users = new AtomicInteger();

    /** Asks the store for a lock. The result is {@code null} if a try finds it busy. */
    @FunctionalInterface
    interface Acquire<E extends Exception> {
        Lease run(LeaseLock lock) throws E;
    }

    /** One use of a lock. */
    final class Block {
        private final long id = lastBlock.incrementAndGet();
        private final AtomicBoolean hasLeft = new AtomicBoolean();
        private final Set<Keeper> keepers = ConcurrentHashMap.newKeySet();

        private Block() {
            users.incrementAndGet();
        }

        /** Returns whether a transaction that is still open keeps the block's leases. */
        boolean isKept() {
            return keepers.stream().anyMatch(Keeper::isOpen);
        }

        private boolean isOf(KeptLocks machine) {
            return machine == KeptLocks.this;
        }

        /** Ends the block. Any thread may call this, also repeatedly, and after the transactions have ended. */
        void leave() {
            if (hasLeft.getAndSet(true)) {
                return;
            }
            Lease own = leases.get(id);
            if (own != null && own.isReleased()) {
                Native.invoke(Native::forgetKeptLease, handle, new Request().number(id));
            }
            finish(Native::leaveBlock, id);
        }
    }

    /** Notes a transaction whose work takes locks. {@link #end} must follow. */
    void begin() {
        users.incrementAndGet();
    }

    void end(Keeper transaction) {
        finish(Native::endKeeping, transaction.id());
    }

    /** Returns the limit of a wait on this thread, or {@code null} if there is none. */
    Duration waitLimit(LeaseLock lock, Mode mode, Duration wait) {
        return Native.invoke(Native::waitLimit, handle, describe(NONE, lock, mode, wait, Keeper.known())).duration();
    }

    /** Borrows the names that the machine lends, and acquires the others. Returns {@code null} if a try fails. */
    <E extends Exception> Lease take(LeaseLock lock, Mode mode, Acquire<E> acquire) throws E {
        Block block = new Block();
        Lease lent = null;
        try {
            List<String> missing = enter(block, lock, mode);
            List<Lease> borrowed = leasesOf(block);
            if (borrowed.isEmpty()) {
                // The lease is an ordinary one, until a transaction keeps it.
                return acquire.run(lock);
            }
            borrowed.forEach(Lease::noteKept);
            borrowed.forEach(Lease::check);
            if (!missing.isEmpty()) {
                Lease rest = acquire.run(lock.withNames(missing));
                if (rest == null) {
                    return null;
                }
                leases.put(block.id, rest);
                Native.invoke(Native::blockAcquired, handle, new Request().number(block.id));
            }
            lent = Lease.madeOf(lock.names(), leasesOf(block), block);
            return lent;
        } finally {
            if (lent == null) {
                block.leave();
            }
        }
    }

    /** Gives a lease a block, unless it has one. {@code around} has the transactions in which it was acquired. */
    void adopt(LeaseLock lock, Mode mode, Lease lease, List<Keeper> around) {
        if (lease.block() == null) {
            Block block = new Block();
            leases.put(block.id, lease);
            Native.invoke(Native::adoptLease, handle, describe(block.id, lock, mode, null, around));
            lease.setBlock(block);
        }
    }

    /** Asks that a transaction keep a lease, and returns whether it does. */
    boolean keep(LeaseLock lock, Lease lease, Keeper transaction) {
        Block earlier = lease.block();
        if (earlier != null && !earlier.isOf(this)) {
            // The lease has outlived the transactions in which it was acquired, or has come from another thread.
            if (earlier.isKept() || lease.isMadeOfOthers()) {
                return false;
            }
            lease.setBlock(null);
            earlier.leave();
        }
        adopt(lock, Mode.WAIT, lease, Keeper.known());
        Request request = new Request().number(lease.block().id).number(transaction.id());
        boolean isKept = Native.invoke(Native::keepBlock, handle, request).flag();
        if (isKept) {
            lease.block().keepers.add(transaction);
        }
        return isKept;
    }

    /** Notes that a transaction passes the fence of a lease, or claims its row. */
    void noteFence(Lease lease, Keeper transaction) {
        Native.invoke(Native::keepBlock, handle, new Request().number(fenceOf(lease)).number(transaction.id()));
    }

    /** Returns the ids of the open transactions that {@link #noteFence} has named for a lease. */
    List<Long> transactionsPastFence(Lease lease) {
        Reply reply = Native.invoke(Native::isBehindOwnFence, handle, new Request().number(fenceOf(lease)));
        reply.flag();
        return reply.list(Reply::number);
    }

    private long fenceOf(Lease lease) {
        return fences.computeIfAbsent(lease, unknown -> {
            long block = lastBlock.incrementAndGet();
            Request nameless = LockOptions.DEFAULTS.write(new Request().number(NONE).number(0).text("all").number(0));
            Native.invoke(Native::adoptLease, handle, describe(block, nameless, Mode.BEGINS, null, List.of()));
            return block;
        });
    }

    /** Returns the names that the store must grant. */
    private List<String> enter(Block block, LeaseLock lock, Mode mode) {
        Request request = describe(block.id, lock, mode, null, Keeper.known()).duration(Duration.ZERO);
        Reply answer = Native.invoke(Native::enterBlock, handle, request);
        return switch (answer.text()) {
            case "borrow" -> List.of();
            case "acquire" -> answer.list(Reply::text);
            default -> throw new IllegalStateException("a thread cannot take turns with itself at " + lock);
        };
    }

    private List<Lease> leasesOf(Block block) {
        Reply reply = Native.invoke(Native::leasesOfBlock, handle, new Request().number(block.id));
        return reply.list(id -> leases.get(id.number()));
    }

    /** Ends a block or a transaction, and releases the leases that the machine names. */
    private void finish(Native.Function function, long id) {
        List<Lease> due = Native.invoke(function, handle, new Request().number(id))
                .list(reply -> leases.remove(reply.number()));
        if (users.decrementAndGet() == 0) {
            Native.invoke(Native::freeKeptLocks, handle);
        }
        due.forEach(Lease::releaseIfKept);
    }

    private static Request describe(long block, LeaseLock lock, Mode mode, Duration wait, List<Keeper> around) {
        return describe(block, lock.describe(new Request().number(lock.client().id())), mode, wait, around);
    }

    /** Completes a request that has a client and a lock. {@code read_request} in {@code kept.rs} reads it. */
    private static Request describe(long block, Request request, Mode mode, Duration wait, List<Keeper> around) {
        long connection = mode == Mode.BEGINS || mode == Mode.JOINED ? ANY_CONNECTION : NONE;
        request.duration(wait).flag(mode == Mode.JOINED).number(around.size());
        around.forEach(transaction -> request.number(transaction.id()));
        return request.number(block).number(THIS_THREAD).number(NONE).number(connection);
    }
}
