package example;

import io.leasehold.shedlock.LeaseholdLockProvider;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;

/** An ordinary ShedLock job, which also reads its fencing token. */
@Component
public class Report {
    private static final Logger LOGGER = LoggerFactory.getLogger(Report.class);

    @Scheduled(cron = "${report.cron}")
    @SchedulerLock(name = "report", lockAtLeastFor = "${report.at-least}")
    public void send() {
        long token = LeaseholdLockProvider.currentLease("report").check();
        LOGGER.info("Sending the report with token {}", token);
    }
}
