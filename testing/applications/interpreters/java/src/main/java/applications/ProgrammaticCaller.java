package applications;

import io.leasehold.JobResult;
import io.leasehold.LeaseLock;
import io.leasehold.spring.LeaseholdTemplate;
import java.lang.reflect.UndeclaredThrowableException;
import java.util.concurrent.Callable;
import org.springframework.context.ApplicationContext;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.SpringTransactionAnnotationParser;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionTemplate;

/** A Spring application that uses a {@link LeaseholdTemplate} instead of Leasehold's annotations. */
final class ProgrammaticCaller extends TemplateCaller {
    ProgrammaticCaller(Request request, ApplicationContext context) {
        super(request, context);
    }

    @Override
    Object call(String name, Callable<Object> body) throws Exception {
        if (request.isPlain()) {
            return plainTransaction(body);
        }
        return template().run(client.idempotent(name).ttl(TTL).waitFor(WAIT), lease -> (String) body.call());
    }

    @Override
    Object job(String name, String period, Callable<Object> body) throws Exception {
        if (request.isPlain()) {
            return plainTransaction(body);
        }
        JobResult<Object> result = template().run(jobOf(name, period), run -> body.call());
        return result instanceof JobResult.Ran<Object> ran ? ran.value() : null;
    }

    @Override
    Object lock(String name, boolean hasDb, Callable<Object> body) throws Exception {
        if (request.isPlain()) {
            return hasDb ? plainTransaction(body) : body.call();
        }
        LeaseLock lock = client.lock(name).ttl(TTL);
        if (hasDb) {
            return template().run(lock, WAIT, lease -> body.call());
        }
        return lock.run(WAIT, lease -> body.call());
    }

    private TransactionDefinition definition() {
        return new SpringTransactionAnnotationParser().parseTransactionAnnotation((Transactional) nextTransactional());
    }

    private LeaseholdTemplate template() {
        return new LeaseholdTemplate(manager, definition());
    }

    /** The twin of work with {@code db}. A {@link TransactionTemplate} needs a wrapper for a checked exception. */
    private Object plainTransaction(Callable<Object> body) throws Exception {
        try {
            return new TransactionTemplate(manager, definition()).execute(status -> unchecked(body));
        } catch (UndeclaredThrowableException wrapper) {
            throw (Exception) wrapper.getCause();
        }
    }
}
