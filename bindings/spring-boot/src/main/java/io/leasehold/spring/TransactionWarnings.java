package io.leasehold.spring;

import io.leasehold.ConfigException;
import io.leasehold.Lease;
import io.leasehold.Mistakes;
import io.leasehold.Mistakes.Moment;
import io.leasehold.ReleaseObserver;
import java.util.Map;

/** Warns, once for each line of code, of a lock or job that ends before the transaction that did its work. */
public final class TransactionWarnings implements ReleaseObserver {
    /** Creates the observer. {@link java.util.ServiceLoader} calls this. */
    public TransactionWarnings() {
    }

    @Override
    public void beforeRelease(Lease lease, boolean isJob) {
        if (!Transactions.isOpen() || CallerTransaction.isUnaffected()) {
            return;
        }
        String place = place();
        if (isJob) {
            reportDoneBeforeCommit(lease, Moment.AFTER, place);
            return;
        }
        try {
            Reports.ofTransaction("released-before-commit", Moment.BEFORE, Mistakes.isStrict(lease), place, Map.of(
                    "name", lease.name(), "at", place, "transaction", "an open transaction",
                    "advice", "begin the transaction inside the lock, as @Locked on a @Transactional method does"));
        } catch (ConfigException refusal) {
            // The release must go on, so the commit throws.
            Transactions.aroundCommit(() -> {
                throw refusal;
            }, () -> { });
        }
    }

    /** {@link CommitCheckAdvisor} checks an annotated method, once it is known which transaction that runs in. */
    @Override
    public void beforeStrictJob(Lease lease) {
        if (Transactions.isOpen() && !CallerTransaction.isUnaffected()) {
            reportDoneBeforeCommit(lease, Moment.BEFORE, place());
        }
    }

    static void reportDoneBeforeCommit(Lease lease, Moment moment, String place) {
        Reports.ofTransaction("done-before-commit", moment, Mistakes.isStrict(lease), place, Map.of(
                "name", lease.name(), "at", place,
                "advice", "to commit both together, set db = true in @Idempotent or @LockedJob, or begin the"
                        + " transaction inside the job: job.run(run -> transactionTemplate.execute(...))"));
    }

    /** Returns the application's line of code that this thread is running. */
    static String place() {
        return StackWalker.getInstance(StackWalker.Option.RETAIN_CLASS_REFERENCE).walk(frames -> frames
                .filter(frame -> isApplication(frame.getDeclaringClass())).findFirst().map(Object::toString)
                .orElse("an unknown place"));
    }

    private static boolean isApplication(Class<?> type) {
        return type.getProtectionDomain() != Lease.class.getProtectionDomain()
                && type.getProtectionDomain() != TransactionWarnings.class.getProtectionDomain()
                && !type.getName().matches("(java|jdk|org\\.springframework|net\\.javacrumbs)\\..*")
                && !type.getName().contains("$$SpringCGLIB");
    }
}
