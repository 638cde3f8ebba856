package io.leasehold.spring;

import io.leasehold.JobRun;
import io.leasehold.Lease;
import io.leasehold.SpringJobs;
import java.util.ArrayList;
import java.util.List;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.ProxyMethodInvocation;

/**
 * What the annotations of one call tell the advice inside its transaction, and what they learn from it. A retry between
 * the two repeats only the inner advice.
 */
final class MethodCall {
    private static final String ATTRIBUTE = MethodCall.class.getName();

    private final List<Lease> leases = new ArrayList<>();
    private final List<DatabaseRun> databaseRuns = new ArrayList<>();
    private JobRun job;
    private String lockingMethod;
    private String undoneReason;
    private volatile List<Holding> holdings = List.of();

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

    /** Notes that the call has taken a lease which its caller did not hold, so that older data is suspect. */
    void noteNewLease(String title) {
        lockingMethod = title;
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

    /** Runs one try of the method's own code, inside its transaction. */
    Object proceed(Body body) throws Throwable {
        if (lockingMethod != null) {
            LoadedEntities.warn(lockingMethod);
        }
        return proceedFrom(0, body);
    }

    private Object proceedFrom(int index, Body body) throws Throwable {
        return index == databaseRuns.size()
                ? body.proceed() : databaseRuns.get(index).transact(() -> proceedFrom(index + 1, body));
    }
}
