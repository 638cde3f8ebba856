package io.leasehold.spring;

import io.leasehold.Lease;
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
            Transactions.warnOnce("done-before-commit", place, Map.of("name", lease.name(), "at", place,
                    "advice", "to commit both together, set db = true in @Idempotent or @LockedJob, or begin the"
                            + " transaction inside the job: job.run(run -> transactionTemplate.execute(...))"));
        } else {
            Transactions.warnOnce("released-before-commit", place, Map.of("name", lease.name(), "at", place,
                    "transaction", "an open transaction",
                    "advice", "begin the transaction inside the lock, as @Locked on a @Transactional method does"));
        }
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
