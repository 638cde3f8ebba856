package io.leasehold;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;

/**
 * The names of one acquire that a transaction of its thread keeps. Asking the store for them would wait for that
 * transaction, and so for this thread.
 */
final class Loan {
    private final Map<String, Lease> leases = new TreeMap<>();
    private final List<Runnable> returns = new ArrayList<>();
    private final List<String> missing = new ArrayList<>();

    Loan(ClientHandle client, List<String> names) {
        for (String name : names) {
            if (!leases.containsKey(name) && !borrow(client, name)) {
                missing.add(name);
            }
        }
    }

    boolean isEmpty() {
        return leases.isEmpty();
    }

    /** Returns the names that the store must grant. */
    List<String> missing() {
        return missing;
    }

    /** Throws {@link LeaseLostException} if a borrowed lease is lost. */
    void check() {
        leases.values().forEach(Lease::check);
    }

    /** Returns one lease for all names. {@code rest} has the missing ones, or is {@code null} if there are none. */
    Lease complete(Lease rest) {
        missing.forEach(name -> leases.put(name, rest));
        return Lease.madeOf(leases, this::giveBack);
    }

    void giveBack() {
        returns.forEach(Runnable::run);
    }

    private boolean borrow(ClientHandle client, String name) {
        for (WorkScope scope : WorkScope.open()) {
            KeptLeases kept = scope.kept();
            Lease lease = kept.lend(client, name);
            if (lease != null) {
                leases.put(name, lease);
                returns.add(() -> kept.takeBack(client, name));
                return true;
            }
        }
        return false;
    }
}
