package applications;

import io.leasehold.JobResult;
import io.leasehold.LeaseLock;
import io.leasehold.spring.LeaseholdTemplate;
import java.util.concurrent.Callable;
import org.springframework.context.ApplicationContext;
import org.springframework.transaction.PlatformTransactionManager;

/** A Spring application that uses a {@link LeaseholdTemplate} instead of Leasehold's annotations. */
final class ProgrammaticCaller extends TemplateCaller {
    private final LeaseholdTemplate db;

    ProgrammaticCaller(ApplicationContext context) {
        super(context);
        db = new LeaseholdTemplate(context.getBean(PlatformTransactionManager.class));
    }

    @Override
    String call(String name, Callable<String> body) throws Exception {
        return db.run(client.idempotent(name).ttl(TTL).waitFor(WAIT), lease -> body.call());
    }

    @Override
    String job(String name, Callable<String> body) throws Exception {
        JobResult<String> result = db.run(client.job(name).key("k").ttl(TTL), run -> body.call());
        return result instanceof JobResult.Ran<String> ran ? ran.value() : null;
    }

    @Override
    String lock(String name, boolean hasDb, Callable<String> body) throws Exception {
        LeaseLock lock = client.lock(name).ttl(TTL);
        if (hasDb) {
            return db.run(lock, WAIT, lease -> body.call());
        }
        return lock.run(WAIT, lease -> body.call());
    }
}
