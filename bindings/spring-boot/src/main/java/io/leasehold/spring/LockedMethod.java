package io.leasehold.spring;

import io.leasehold.LeaseLock;
import io.leasehold.Leasehold;
import java.lang.annotation.Annotation;
import java.lang.reflect.Method;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.function.UnaryOperator;
import org.springframework.core.ResolvableType;
import org.springframework.core.annotation.MergedAnnotation;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.expression.EvaluationException;

/** A {@link Locked} method whose declaration has been checked. */
record LockedMethod(String title, LockForm form, Optional<Duration> waitFor, Optional<Duration> ttl, Returns returns,
        Busy busy, boolean failsOpen, Optional<DatabaseUse> db, boolean isWithoutDb) {

    /** What a call does if the lock is not free in time. */
    enum Busy { THROW, SKIP, SKIP_WITH_EMPTY_OPTIONAL }

    /** Throws {@link IllegalStateException} if the method would run unlocked, or under another name than was meant. */
    static LockedMethod of(Method method, Class<?> beanClass, UnaryOperator<String> placeholders) {
        String title = Declarations.title(Locked.class, method);
        MergedAnnotation<Locked> found = Declarations.annotations(method).get(Locked.class);
        Locked locked = found.synthesize();
        try {
            Declarations.checkInterceptable(method, beanClass);
            Returns returns = Returns.of(method);
            ResolvableType declared = ResolvableType.forMethodReturnType(method, beanClass);
            ResolvableType value = returns == Returns.VALUE ? declared : declared.getGeneric(0);
            DeferredWork.refuse(value);
            Optional<Duration> waitFor = Declarations.duration("waitFor", placeholders.apply(locked.waitFor()));
            LockForm form = LockForm.of(locked, Declarations.source(found, method), placeholders);
            if (!locked.verbatim()) {
                form.name().refuseTemplate(title);
                form.name().refuseSum(title);
            }
            DatabaseUse.refuseBoth(locked.db(), locked.withoutDb());
            if (locked.db() && form.access() != Access.EXCLUSIVE) {
                throw new IllegalArgumentException("db needs a lock with one holder. Remove read and permits, or db.");
            }
            if (locked.failOpen()) {
                checkFailOpen(locked, form, method);
            }
            return new LockedMethod(title, form,
                    locked.skipIfBusy() ? Optional.of(waitFor.orElse(Duration.ZERO)) : waitFor,
                    Declarations.ttl(placeholders.apply(locked.ttl())), returns,
                    locked.skipIfBusy() ? skip(returns, value.toClass()) : Busy.THROW, locked.failOpen(),
                    DatabaseUse.of(title, locked.db(), placeholders.apply(locked.maxIdle()), method, beanClass),
                    locked.withoutDb());
        } catch (IllegalArgumentException error) {
            throw new IllegalStateException(title + ": " + error.getMessage(), error);
        }
    }

    /** Refuses a scheduled method that has only a lock, and nothing that would make the other nodes skip it. */
    static void refuseIfScheduled(Method method) {
        MergedAnnotations annotations = Declarations.annotations(method);
        boolean runsOnce = annotations.isPresent(LockedJob.class) || annotations.isPresent(Idempotent.class)
                || annotations.isPresent(JobMethod.SCHEDULER_LOCK);
        if (!runsOnce && !Declarations.schedules(method).isEmpty()) {
            Reports.refuse("scheduled-lock", Map.of("function", Declarations.title(Locked.class, method),
                    "advice", "if every node should run it, call the @Locked method from a @Scheduled method of"
                            + " another bean"));
        }
    }

    LockRequest request(Object[] arguments, Leasehold client, LeaseholdProperties defaults) {
        Set<String> names = names(arguments);
        LeaseLock lock = form.lock(client, names).ttl(ttl.orElse(defaults.getTtl()));
        LockUse use = new LockUse(title, form.access(), form.permits(), busy, failsOpen, db, isWithoutDb);
        return new LockRequest(use, names, lock, waitFor.orElse(defaults.getWaitFor()));
    }

    Set<String> names(Object[] arguments) {
        try {
            return form.names(arguments);
        } catch (IllegalArgumentException | EvaluationException error) {
            throw new IllegalArgumentException(title + ": " + error.getMessage(), error);
        }
    }

    private static void checkFailOpen(Locked locked, LockForm form, Method method) {
        if (locked.db()) {
            throw new IllegalArgumentException(
                    "failOpen does not work with db, whose fence needs a lease. Remove one of the two.");
        }
        if (form.each().isPresent()) {
            throw new IllegalArgumentException("several locks cannot fail open. Remove each or failOpen.");
        }
        for (Class<? extends Annotation> other : List.of(Idempotent.class, LockedJob.class)) {
            if (Declarations.annotations(method).isPresent(other)) {
                throw new IllegalArgumentException("failOpen does not work with @" + other.getSimpleName()
                        + ", which needs the store before the method can run. Remove one of the two.");
            }
        }
    }

    private static Busy skip(Returns returns, Class<?> value) {
        if (returns.isReactive() || value == void.class || value == Void.class) {
            return Busy.SKIP;
        }
        if (value == Optional.class) {
            return Busy.SKIP_WITH_EMPTY_OPTIONAL;
        }
        throw new IllegalArgumentException("a skipped call has no result, so with skipIfBusy the method must return"
                + " void, an Optional, a future of Void or of an Optional, a Mono or a Flux.");
    }
}
