package io.leasehold;

import java.sql.SQLException;
import java.time.Duration;
import javax.sql.DataSource;

/**
 * A {@link Job} whose work commits exactly once for each period or key, in a fenced transaction. It is immutable.
 * Effects outside the database can still repeat. Its row decides whether it is done, so a job that is skipped also
 * borrows a connection.
 */
public final class DatabaseJob {
    private final Job job;
    private final DataSource source;
    private final Duration maxIdle;

    DatabaseJob(Job job, DataSource source, Duration maxIdle) {
        this.job = job;
        this.source = source;
        this.maxIdle = maxIdle;
    }

    /**
     * Sets how long the transaction may idle between statements before the database ends it, so that a frozen holder
     * does not block its successor. The default is the TTL, and at least a minute.
     *
     * @param limit the longest pause of healthy work
     * @return a copy with this option
     */
    public DatabaseJob maxIdle(Duration limit) {
        return new DatabaseJob(job, source, Arguments.duration(limit, "maxIdle"));
    }

    /**
     * Like {@link Job#run}, in a transaction. A loss or an interrupt rolls that back, and nothing is thrown after its
     * commit.
     *
     * @param <T> the type of the job's result
     * @param <E> the type of its checked exception
     * @param work the work
     * @return what happened
     * @throws E what the work threw
     * @throws SQLException if the database failed; the next run finds out whether a failed commit took effect
     * @throws InterruptedException if other code interrupts the thread before the commit
     * @throws BusyException if the transaction of an earlier run stays open for two TTLs
     * @throws StaleTokenException if a later run has already written
     * @throws ConfigException before the work, if a table or a grant is missing, or with {@link Job.After#START}
     */
    @SuppressWarnings("unchecked")
    public <T, E extends Exception> JobResult<T> run(DatabaseWork<JobRun, T, E> work)
            throws E, SQLException, InterruptedException {
        Arguments.required(work, "work");
        OwnTransaction.refuseBesideSpring(job.spec().name());
        JobResult<JobResult<T>> result = job.<JobResult<T>, E>run(run -> {
            try {
                return transact(run, work);
            } catch (SQLException failure) {
                throw Runner.<RuntimeException>undeclared(failure);
            }
        });
        return result instanceof JobResult.Ran<JobResult<T>> ran ? ran.value() : (JobResult<T>) result;
    }

    /**
     * Like {@link Job#schedule}, with each run as in {@link #run}.
     *
     * @param work the work
     * @return the schedule
     */
    public Schedule schedule(DatabaseWork<JobRun, ?, ? extends Exception> work) {
        Arguments.required(work, "work");
        return job.schedule(run -> transact(run, work));
    }

    private <T, E extends Exception> JobResult<T> transact(JobRun run, DatabaseWork<JobRun, T, E> work)
            throws E, SQLException, InterruptedException {
        try (OwnTransaction own = OwnTransaction.borrow(source, new Transaction.Subject(run.lease(), maxIdle, null))) {
            Transaction.Step opened = own.open();
            JobResult<T> result = opened.isDone() ? new JobResult.Skipped<>(opened.text())
                    : new JobResult.Ran<>(own.commit(run, refusingIfStopped(work), value -> null));
            run.stop().noteCommit();
            run.lease().noteSettled();
            return result;
        } catch (FailedResult failed) {
            run.stop().setUndoneReason(FailedResult.REASON);
            return new JobResult.Ran<>(failed.value());
        }
    }

    /** Work that returns because of an interrupt has probably stopped halfway. */
    private static <T, E extends Exception> DatabaseWork<JobRun, T, E> refusingIfStopped(
            DatabaseWork<JobRun, T, E> work) {
        return (run, connection) -> {
            T value = Runner.finished(work.run(run, connection), run.lease());
            // The interrupt for a loss is left to the engine, which reports that loss.
            if (run.lease().isValid() && (Thread.interrupted() || run.stop().hasInterrupted())) {
                throw new InterruptedException("the job returned after its thread was interrupted");
            }
            return value;
        };
    }
}
