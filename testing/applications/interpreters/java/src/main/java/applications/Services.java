package applications;

import java.util.concurrent.Callable;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;

/** The Spring application's own transactions. Each runs the steps that it is given. */
class Services {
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
    public Object nestedTransaction(Callable<?> body) throws Exception {
        return body.call();
    }
}
