package example;

import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;

/** SpringBootTest adds this job to its copy of the example. */
@Component
public class Failing {
    @Scheduled(cron = "${report.cron}")
    @SchedulerLock(name = "failing", lockAtLeastFor = "${report.at-least}")
    public void fail() {
        throw new IllegalStateException("a secret");
    }
}
