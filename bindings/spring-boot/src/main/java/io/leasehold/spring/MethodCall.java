package io.leasehold.spring;

import io.leasehold.JobRun;
import io.leasehold.Lease;
import io.leasehold.SpringJobs;
import io.leasehold.SpringScope;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.ProxyMethodInvocation;

/**
 * What the annotations of one call tell the advice inside its transaction, and what they learn from it. A retry between
 * the two repeats only the inner advice.
 */
final class MethodCall {
    private static final String ATTRIBUTE = MethodCall.class.getName();
    /** Set while a method has taken a lock, which also covers the entities of the calls that it makes. */
    private static final ThreadLocal<Boolean> IS_UNDER_LOCK = new ThreadLocal<>();

    private final List<Lease> leases = new ArrayList<>();
    private final List<DatabaseRun> databaseRuns = new ArrayList<>();
    private JobRun job;
    /** The innermost annotation that has taken a new lease. It is {@code null} if none has. */
    private NewLease newLease;
    /** The lease of a job or a key without {@code db}, or {@code null}. */
    private Lease unrecorded;
    /** The leases of the annotations that have {@code withoutDb}. */
    private final List<Lease> unrelated = new ArrayList<>();
    /** The new lease of a lock without {@code db}, or {@code null}. No fence would notice that it is broken. */
    private Lease unfenced;
    private volatile DatabaseAttempt attempt;
    private String undoneReason;
    private volatile List<Holding> holdings = List.of();

    private record NewLease(String title, Lease lease, boolean isLock) {
    }

    private MethodCall() {
    }

    static void begin(MethodInvocation invocation) {
        ((ProxyMethodInvocation) invocation).setUserAttribute(ATTRIBUTE, new MethodCall());
    }

    static MethodCall of(MethodInvocation invocation) {
        return (MethodCall) ((ProxyMethodInvocation) invocation).getUserAttribute(ATTRIBUTE);
    }

    /** Adds the lease of an annotation that may have another inside it. */
    void add(Lease lease) {
        leases.add(lease);
    }

    void add(JobRun run) {
        job = run;
        add(run.lease());
    }

    void add(DatabaseRun run) {
        databaseRuns.add(run);
    }

    /**
     * Notes the leases of a future or of the latest subscription, with the call's own last. A cache may call the method
     * on another thread, and subscribe to its result without a context.
     */
    void setHoldings(List<Holding> latest) {
        holdings = latest;
    }

    List<Holding> holdings() {
        return holdings;
    }

    /** Notes that the call has taken a lock which its caller did not hold, so that older data is suspect. */
    void noteNewLock(String title, Lease lease) {
        newLease = new NewLease(title, lease, true);
    }

    /** Notes that the call has taken the lease of a key, which protects no rows. */
    void noteNewKey(String title, Lease lease) {
        if (newLease == null) {
            newLease = new NewLease(title, lease, false);
        }
    }

    /** Notes a job or a key that is marked as done when the call returns, whatever becomes of its transaction. */
    void noteUnrecorded(Lease lease) {
        unrecorded = lease;
    }

    /** Notes a lease that has nothing to do with the caller's transaction. */
    void noteUnrelated(Lease lease) {
        unrelated.add(lease);
    }

    boolean isUnrelated(Lease lease) {
        return unrelated.contains(lease);
    }

    /** Returns whether the lease is that of a key with {@code db}, whose row excludes every other run without it. */
    boolean isBackedByRow(Lease lease) {
        return databaseRuns.stream().anyMatch(run -> run.hasKey(lease));
    }

    void noteUnfenced(Lease lease) {
        unfenced = lease;
    }

    Optional<Lease> unfenced() {
        return Optional.ofNullable(unfenced);
    }

    /** Call it before a method that has no transaction of its own. */
    void refuseIfDoneBeforeCommit() {
        if (unrecorded != null) {
            SpringScope.refuseUnrecordedWork(unrecorded.name(), "for an effect outside the database, set"
                    + " withoutDb = true in its annotation; for writes to the database, set db = true");
        }
    }

    /** Sets why a call that returns has had no effect, or {@code null} if it has. */
    void setUndone(String reason) {
        undoneReason = reason;
        if (job != null) {
            SpringJobs.setUndone(job, reason);
        }
    }

    String undoneReason() {
        return undoneReason;
    }

    /** Returns the leases of all annotations. */
    List<Lease> leasesWith(Holding innermost) {
        List<Lease> all = new ArrayList<>(leases);
        innermost.lease().filter(lease -> !all.contains(lease)).ifPresent(all::add);
        return all;
    }

    /** Runs one try of the method and of the advice that is inside its transaction. */
    Object proceed(MethodInvocation invocation) throws Throwable {
        if (databaseRuns.isEmpty()) {
            return withLoadedObjects(invocation::proceed);
        }
        DatabaseAttempt current = new DatabaseAttempt(databaseRuns);
        AdviceChain chain = AdviceChain.of(invocation);
        if (!chain.hasInnerAdvice()) {
            return current.runDirectly(() -> withLoadedObjects(invocation::proceed), !chain.hasAdviceInTransaction());
        }
        attempt = current;
        try {
            return current.runThroughAdvice(invocation::proceed);
        } finally {
            attempt = null;
        }
    }

    /** Runs the method's own code, inside all advice. */
    Object proceedInnermost(Body method) throws Throwable {
        DatabaseAttempt current = attempt;
        return current == null ? method.proceed() : current.enterFromAdvice(() -> withLoadedObjects(method));
    }

    private Object withLoadedObjects(Body method) throws Throwable {
        Boolean wasUnderLock = IS_UNDER_LOCK.get();
        if (newLease == null || wasUnderLock != null && !newLease.isLock()) {
            return method.proceed();
        }
        if (databaseRuns.isEmpty() && CallerTransaction.isOnlyNominal()) {
            return method.proceed();
        }
        if (newLease.isLock()) {
            IS_UNDER_LOCK.set(true);
        }
        try (LoadedObjects loaded = loadedObjects()) {
            return loaded.checkAfter(method);
        } finally {
            IS_UNDER_LOCK.set(wasUnderLock);
        }
    }

    private LoadedObjects loadedObjects() {
        if (!newLease.isLock()) {
            return LoadedObjects.watchRowLocks(newLease.title());
        }
        if (databaseRuns.isEmpty()) {
            return LoadedObjects.watch(newLease.title());
        }
        return LoadedObjects.refresh(newLease.title(), newLease.lease());
    }
}
