package applications;

import io.leasehold.spring.Idempotent;
import io.leasehold.spring.Locked;
import io.leasehold.spring.LockedJob;
import java.util.concurrent.Callable;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;

/** The annotated methods of the Spring application. Each runs the steps that it is given. */
class Services {
    @Idempotent(value = "#name", db = true, waitFor = "5m")
    @Transactional
    public String call(String name, Callable<String> body) throws Exception {
        return body.call();
    }

    @Locked(value = "#name", db = true, waitFor = "5m")
    @Transactional
    public String lock(String name, Callable<String> body) throws Exception {
        return body.call();
    }

    @Locked(value = "#name", waitFor = "5m")
    public String plainLock(String name, Callable<String> body) throws Exception {
        return body.call();
    }

    /** It has an argument, so {@link SpringCaller#job} calls it in place of the scheduler. */
    @Scheduled(cron = Scheduled.CRON_DISABLED)
    @LockedJob(value = "${job.name}", db = true)
    @Transactional
    public void job(Callable<?> body) throws Exception {
        body.call();
    }

    @Transactional
    public void transaction(Callable<?> body) throws Exception {
        body.call();
    }

    @Transactional(readOnly = true)
    public void readOnlyTransaction(Callable<?> body) throws Exception {
        body.call();
    }

    @Transactional(propagation = Propagation.REQUIRES_NEW)
    public void separateTransaction(Callable<?> body) throws Exception {
        body.call();
    }

    @Transactional(propagation = Propagation.NESTED)
    public String nestedTransaction(Callable<String> body) throws Exception {
        return body.call();
    }
}
