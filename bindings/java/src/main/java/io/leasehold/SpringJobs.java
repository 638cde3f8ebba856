package io.leasehold;

import io.leasehold.JobSpec.Option;
import java.util.Collection;

/** What the Spring Boot starter needs beyond {@link Job}. This is public only for the starter, and may change. */
public final class SpringJobs {
    private SpringJobs() {
    }

    /**
     * Gives a job a schedule in Spring's dialect. That is also its period, unless it has one.
     *
     * @param job the job
     * @param cron an expression of {@code @Scheduled}
     * @return a copy with this schedule
     */
    public static Job withCron(Job job, String cron) {
        return new Job(job.spec().with(Option.SPRING_CRON, cron));
    }

    /**
     * Puts a job into the list of jobs, even if it has no period.
     *
     * @param job the job
     * @return a copy that is listed
     */
    public static Job listed(Job job) {
        return new Job(job.spec().with(Option.LISTED, true));
    }

    /**
     * Closes schedules together, so that their waits do not add up.
     *
     * @param schedules the schedules
     */
    public static void closeAll(Collection<Schedule> schedules) {
        Schedule.closeAll(schedules);
    }
}
