package io.leasehold.spring;

import java.util.ArrayList;
import java.util.List;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.DefaultTransactionStatus;

/**
 * Listens to the application's transaction managers. Unlike a synchronization, a listener runs after all callbacks that
 * could spoil a transaction, and what it throws still stops the commit and reaches the caller.
 */
final class TransactionWatch implements BeanPostProcessor {
    private enum Listener implements TransactionExecutionListener {
        INSTANCE;

        @Override
        public void afterBegin(TransactionExecution transaction, Throwable failure) {
            if (failure == null && transaction instanceof DefaultTransactionStatus status
                    && status.isNewTransaction()) {
                BegunTransactions.add(status);
            }
        }

        @Override
        public void beforeCommit(TransactionExecution transaction) {
            if (!(transaction instanceof DefaultTransactionStatus status && status.isNewTransaction())) {
                return;
            }
            BegunTransactions.Begun begun = BegunTransactions.of(status);
            JoinedTransaction joined = begun == null ? null : JoinedTransaction.find(begun.holder());
            if (joined != null) {
                joined.verify();
            }
            LoadedObjects.checkBeforeInnerCommit();
        }

        @Override
        public void afterCommit(TransactionExecution transaction, Throwable failure) {
            forget(transaction);
        }

        @Override
        public void afterRollback(TransactionExecution transaction, Throwable failure) {
            forget(transaction);
        }

        private static void forget(TransactionExecution transaction) {
            if (transaction instanceof DefaultTransactionStatus status) {
                BegunTransactions.remove(status);
            }
        }
    }

    @Override
    public Object postProcessBeforeInitialization(Object bean, String name) {
        watch(bean);
        return bean;
    }

    /** Starts to listen, if the object is a transaction manager that reports its events. */
    static synchronized void watch(Object bean) {
        if (bean instanceof AbstractPlatformTransactionManager manager
                && !manager.getTransactionExecutionListeners().contains(Listener.INSTANCE)) {
            // The application's collection may be immutable.
            List<TransactionExecutionListener> listeners = new ArrayList<>(manager.getTransactionExecutionListeners());
            listeners.add(Listener.INSTANCE);
            manager.setTransactionExecutionListeners(listeners);
        }
    }
}
