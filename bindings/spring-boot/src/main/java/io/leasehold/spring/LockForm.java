package io.leasehold.spring;

import io.leasehold.LeaseLock;
import io.leasehold.Leasehold;
import java.lang.reflect.Method;
import java.util.Optional;
import java.util.Set;
import java.util.function.UnaryOperator;

/** The kind of lock that a {@link Locked} method takes, and the expressions for its names. */
record LockForm(NameExpression name, Optional<NameExpression> each, Access access, int permits, boolean isFair) {
    /** Throws {@link IllegalArgumentException} for attributes that name no lock. */
    static LockForm of(Locked locked, Method annotated, UnaryOperator<String> placeholders) {
        String name = placeholders.apply(locked.value());
        String each = placeholders.apply(locked.each());
        String permits = placeholders.apply(locked.permits()).strip();
        if (!permits.matches("|[1-9]\\d{0,8}")) {
            throw new IllegalArgumentException("permits needs a positive whole number, such as 5.");
        }
        if (locked.read() && !permits.isEmpty() || !each.isBlank() && (locked.read() || !permits.isEmpty())) {
            throw new IllegalArgumentException("only one of read, permits and each can be set.");
        }
        if (!each.isBlank()) {
            return new LockForm(NameExpression.forEach(name, annotated),
                    Optional.of(new NameExpression(each, annotated)), Access.EXCLUSIVE, 0, locked.fair());
        }
        NameExpression single = new NameExpression(name, annotated);
        if (!permits.isEmpty()) {
            return new LockForm(single, Optional.empty(), Access.PERMIT, Integer.parseInt(permits), locked.fair());
        }
        return new LockForm(single, Optional.empty(), locked.read() ? Access.READ : Access.EXCLUSIVE, 0, locked.fair());
    }

    Set<String> names(Object[] arguments) {
        return each.map(elements -> name.evaluateEach(arguments, elements))
                .orElseGet(() -> Set.of(name.evaluate(arguments)));
    }

    LeaseLock lock(Leasehold client, Set<String> names) {
        String first = names.iterator().next();
        LeaseLock lock = switch (access) {
            case EXCLUSIVE -> names.size() == 1 ? client.lock(first) : client.lockAll(names);
            case READ -> client.readLock(first);
            case PERMIT -> client.semaphore(first, permits);
        };
        return isFair ? lock.fair() : lock;
    }
}
