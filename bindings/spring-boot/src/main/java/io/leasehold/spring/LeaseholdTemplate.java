package io.leasehold.spring;

import io.leasehold.IdempotentCall;
import io.leasehold.Job;
import io.leasehold.JobResult;
import io.leasehold.JobRun;
import io.leasehold.JsonCodec;
import io.leasehold.LeaseLock;
import io.leasehold.Mistakes;
import io.leasehold.Schedule;
import io.leasehold.SpringJobs;
import io.leasehold.SpringLocks;
import io.leasehold.SpringWork;
import java.time.Duration;
import java.util.LinkedHashSet;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CancellationException;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.ProxyMethodInvocation;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.util.Assert;

/**
 * Runs the work of an idempotent call, a lock or a job in a transaction of Spring, as the annotations do with
 * {@code db = true} and {@code @Transactional}. It is immutable, and needs no application context.
 *
 * <pre>{@code String receipt = template.run(client.idempotent("pay:17"), lease -> ledger.book(17));}</pre>
 *
 * <p>Any exception rolls back, also a checked one, and so does a returned failure. An {@link InterruptedException}
 * becomes a {@link CancellationException}, and the thread stays interrupted.
 *
 * <p>The work follows the rules of an annotated method with {@code db}, and each may call the other. Set a TTL on the
 * call, lock or job, because {@code leasehold.ttl} does not apply. A {@code TransactionTemplate} can serve as the
 * definition of a propagation, an isolation level and a timeout.
 *
 * <p>The starter watches a transaction manager that is a bean, or that was given to a template. For any other manager,
 * it cannot refuse a call in {@code afterCommit}, or notice a callback that spoils the transaction at the last moment.
 */
public final class LeaseholdTemplate {
    private static final String TITLE = "LeaseholdTemplate in ";

    private final TemplateProxy proxy;
    private final DatabaseUse db;

    /**
     * Creates a template whose work joins its caller's transaction, or else gets one of its own.
     *
     * @param manager a transaction manager for JDBC or JPA
     */
    public LeaseholdTemplate(PlatformTransactionManager manager) {
        this(manager, TransactionDefinition.withDefaults());
    }

    /**
     * Creates a template with a propagation, an isolation level and a timeout.
     *
     * @param manager a transaction manager for JDBC or JPA
     * @param definition the settings to copy, such as a {@code TransactionTemplate}
     * @throws IllegalArgumentException if the definition is read-only, or may run without a transaction
     */
    public LeaseholdTemplate(PlatformTransactionManager manager, TransactionDefinition definition) {
        Assert.notNull(manager, "manager must not be null");
        Assert.notNull(definition, "definition must not be null");
        DatabaseUse.requireJdbc();
        db = DatabaseUse.Transactional.require(null, definition);
        RollbackRules.check("a LeaseholdTemplate", definition, type -> true);
        proxy = new TemplateProxy(manager, definition);
        TransactionWatch.watch(manager);
    }

    private LeaseholdTemplate(TemplateProxy proxy, DatabaseUse db) {
        this.proxy = proxy;
        this.db = db;
    }

    /**
     * Sets how long the transaction may idle between statements. The default is the TTL, and at least a minute.
     *
     * @param limit the longest pause of healthy work
     * @return a copy with this option
     */
    public LeaseholdTemplate maxIdle(Duration limit) {
        Assert.isTrue(limit != null && !limit.isNegative(), "maxIdle must not be null or negative");
        return new LeaseholdTemplate(proxy, new DatabaseUse(limit, db.isAlwaysNew()));
    }

    /**
     * Commits the work once for the call's key, together with its result.
     *
     * @param <E> the type of the work's checked exception
     * @param call the key and its options
     * @param work the work, which may return {@code null}
     * @return the first caller's result
     * @throws E what the work threw
     */
    public <E extends Exception> String run(IdempotentCall call, IdempotentCall.Work<String, E> work) throws E {
        return runCall(call, null, work);
    }

    /**
     * Like {@link #run(IdempotentCall, IdempotentCall.Work)}, for a result of any type.
     *
     * @param <T> the type of the result
     * @param <E> the type of the work's checked exception
     * @param call the key and its options
     * @param codec converts the result
     * @param work the work
     * @return the first caller's result
     * @throws E what the work threw
     */
    @SuppressWarnings("unchecked")
    public <T, E extends Exception> T run(
            IdempotentCall call, JsonCodec<T> codec, IdempotentCall.Work<? extends T, E> work) throws E {
        Assert.notNull(codec, "codec must not be null");
        return runCall(call, (JsonCodec<Object>) codec, work);
    }

    /**
     * Does the work in a fenced transaction, and holds the lock until that ends.
     *
     * @param <T> the type of the work's result
     * @param <E> the type of its checked exception
     * @param lock an exclusive lock
     * @param wait the longest wait for the lock, and then for the open transaction of a former holder
     * @param work the work
     * @return what the work returned
     * @throws E what the work threw
     */
    public <T, E extends Exception> T run(LeaseLock lock, Duration wait, LeaseLock.Work<T, E> work) throws E {
        Assert.notNull(lock, "lock must not be null");
        Assert.notNull(wait, "wait must not be null");
        Assert.notNull(work, "work must not be null");
        String title = TITLE + Mistakes.callerPlace();
        Set<String> names = new LinkedHashSet<>(SpringLocks.namesForDatabase(lock));
        LockUse use = new LockUse(title, Access.EXCLUSIVE, 0, LockedMethod.Busy.THROW, false, Optional.of(db), false);
        LockRequest request = new LockRequest(use, names, lock, wait);
        MethodInterceptor advice = invocation -> new LockedCall(request, invocation).runOnThisThread();
        return this.<T, E>execute(title, advice, () -> work.run(CurrentLease.get()));
    }

    /**
     * Commits the work once for the job's period or key. A run that joins a transaction holds the job's lock until that
     * ends, so a second run of the job in it is skipped.
     *
     * @param <T> the type of the work's result
     * @param <E> the type of its checked exception
     * @param job the job
     * @param work the work
     * @return what happened
     * @throws E what the work threw
     */
    public <T, E extends Exception> JobResult<T> run(Job job, Job.Work<T, E> work) throws E {
        Assert.notNull(job, "job must not be null");
        Assert.notNull(work, "work must not be null");
        String title = TITLE + Mistakes.callerPlace();
        EventLoops.warnIfBlocked(title, job);
        Job routed = SpringJobs.withDatabase(job, proxy.route(title, Transactions.isActive() && !db.isAlwaysNew()));
        MethodInterceptor advice = invocation -> {
            JobResult<Object> result = routed.run(run -> attempt(title, run, invocation));
            return result instanceof JobResult.Ran<Object> ran ? ran.value() : result;
        };
        return this.<JobResult<T>, E>execute(title, advice, () -> perform(work));
    }

    /**
     * Like {@link Job#schedule}, with each run as in {@link #run(Job, Job.Work)}.
     *
     * @param job the job
     * @param work the work
     * @return the schedule, which must be closed before the transaction manager's pool
     */
    public Schedule schedule(Job job, Job.Work<?, ? extends Exception> work) {
        Assert.notNull(job, "job must not be null");
        Assert.notNull(work, "work must not be null");
        String title = TITLE + Mistakes.callerPlace();
        return SpringJobs.withDatabase(job, proxy.route(title, false))
                .schedule(run -> proxy.run(invocation -> attempt(title, run, invocation), () -> perform(work)));
    }

    private <T, E extends Exception> T runCall(
            IdempotentCall call, JsonCodec<Object> codec, IdempotentCall.Work<? extends T, E> work) throws E {
        Assert.notNull(call, "call must not be null");
        Assert.notNull(work, "work must not be null");
        String title = TITLE + Mistakes.callerPlace();
        EventLoops.warnIfBlocked(title, call);
        IdempotentCall described = SpringWork.describe(call, title, null);
        MethodInterceptor advice = invocation -> {
            MethodRoute route = new MethodRoute(title, db, proxy.transactionAdvice(), invocation);
            return IdempotentAdvisor.runInDatabase(title, db, described, codec, route, invocation);
        };
        return this.<T, E>execute(title, advice, () -> work.run(CurrentLease.get()));
    }

    /** A job with retries makes several attempts in one invocation, so each proceeds with a copy. */
    private JobResult<Object> attempt(String title, JobRun run, MethodInvocation original) throws Exception {
        MethodInvocation invocation = ((ProxyMethodInvocation) original).invocableClone();
        MethodCall.begin(invocation);
        MethodCall call = MethodCall.of(invocation);
        call.noteNewLock(title, run.lease());
        call.add(run);
        DatabaseRun inDatabase = JobAdvisor.addDatabaseRun(title, db, run, call);
        Object value = CurrentJob.proceedWith(run, invocation::proceed);
        if (inDatabase.isOpen()) {
            inDatabase.holdUntilEnd(SpringJobs.deferEnd(run));
        }
        return inDatabase.skip().orElse(new JobResult.Ran<>(value));
    }

    private static Object perform(Job.Work<?, ? extends Exception> work) throws Exception {
        JobRun run = CurrentJob.get();
        Object value = work.run(run);
        JobCommitAdvisor.refuseIfStopped(run, null);
        return value;
    }

    @SuppressWarnings("unchecked")
    private <T, E extends Exception> T execute(String title, MethodInterceptor advice, Body work) throws E {
        try {
            return (T) proxy.run(advice, work);
        } catch (InterruptedException interrupt) {
            Thread.currentThread().interrupt();
            CancellationException cancellation = new CancellationException(title + " was interrupted");
            cancellation.initCause(interrupt);
            throw cancellation;
        } catch (Exception failure) {
            throw (E) failure;
        }
    }
}
