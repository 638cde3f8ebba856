package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.Fence;
import io.leasehold.Lease;
import io.leasehold.LeaseLostAfterCommitException;
import io.leasehold.LeaseLostException;
import io.leasehold.support.Await;
import io.leasehold.support.Ledger;
import io.leasehold.support.Warnings;
import java.sql.Connection;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
import org.aopalliance.intercept.MethodInterceptor;
import org.junit.jupiter.api.Test;
import org.springframework.aop.Advisor;
import org.springframework.aop.ProxyMethodInvocation;
import org.springframework.aop.support.NameMatchMethodPointcutAdvisor;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Role;
import org.springframework.core.Ordered;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.interceptor.TransactionAspectSupport;

/** Without {@code db}, the marker and the exception still say what became of the work, as far as that can be seen. */
class OutcomeTest extends WithLedger {
    private Shop shop;

    /** Retries where Spring Retry does: inside the starter's advisors, and outside the transaction. */
    static class Retries {
        @Bean
        @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
        static Advisor retry() {
            NameMatchMethodPointcutAdvisor advisor = new NameMatchMethodPointcutAdvisor((MethodInterceptor) call -> {
                try {
                    return ((ProxyMethodInvocation) call).invocableClone().proceed();
                } catch (Exception first) {
                    return ((ProxyMethodInvocation) call).invocableClone().proceed();
                }
            });
            advisor.setMappedName("retried*");
            advisor.setOrder(Ordered.LOWEST_PRECEDENCE - 1);
            return advisor;
        }
    }

    @Transactional(rollbackFor = Exception.class)
    static class Shop {
        @Locked("'stock'")
        public void take(Callable<?> work) throws Exception {
            work.call();
        }

        @Idempotent("'order'")
        @Locked(value = "'stock'", skipIfBusy = true)
        public Optional<String> order(Callable<String> work) throws Exception {
            return Optional.of(work.call());
        }

        @Scheduled(cron = "-")
        @LockedJob("report")
        @Locked(value = "'stock'", skipIfBusy = true)
        public void report(Callable<?> work) throws Exception {
            work.call();
        }

        @Scheduled(cron = "-")
        @LockedJob("retried")
        public void retriedJob(Callable<?> work) throws Exception {
            work.call();
        }

        @Idempotent(value = "'retried:call'", db = true)
        public String retriedCall(Callable<String> work) throws Exception {
            return work.call();
        }
    }

    static class Nightly {
        @Autowired
        Callable<?> work;

        @Scheduled(cron = "* * * * * *")
        @LockedJob(value = "nightly", period = "365d", retries = "1", retryDelay = "100ms")
        @Transactional
        public void run() throws Exception {
            work.call();
        }
    }

    private void withShop(Check check) throws Exception {
        run("postgres", application(Jdbc.class, Retries.class, Shop.class), () -> {
            shop = context.getBean(Shop.class);
            check.run();
        });
    }

    private String bookAndRollBack() throws Exception {
        TransactionAspectSupport.currentTransactionStatus().setRollbackOnly();
        return book();
    }

    @Test
    void aLossAfterTheCommitHasItsOwnException() throws Exception {
        withShop(() -> {
            Callable<String> losingLater = () -> {
                breakLeaseAfterCommit();
                return book();
            };
            assertThatThrownBy(() -> shop.take(losingLater)).isInstanceOf(LeaseLostAfterCommitException.class)
                    .hasMessageContainingAll("after commit", "db = true");
            assertThatThrownBy(() -> shop.retriedJob(losingLater)).isInstanceOf(LeaseLostAfterCommitException.class);
            assertThat(ledger.effects()).isEqualTo(2);
        });
    }

    @Test
    void aLossOfAnOuterAnnotationOrOfAFencedLeaseRollsBack() throws Exception {
        withShop(() -> {
            assertThatThrownBy(() -> shop.report(() -> {
                CurrentJob.get().lease().setDeadline(Duration.ZERO);
                return book();
            })).isExactlyInstanceOf(LeaseLostException.class);
            Lease lease = client.lock("fenced").acquire();
            assertThatThrownBy(() -> inTransaction(true, () -> {
                Fence.fence(DataSourceUtils.getConnection(pool), lease.name(), lease.token());
                book();
                lease.setDeadline(Duration.ZERO);
            })).isExactlyInstanceOf(LeaseLostException.class);
            assertThat(ledger.effects()).isZero();
        });
    }

    @Test
    void aSkipOrAnOwnRollbackIsNotDone(CapturedOutput output) throws Exception {
        Warnings warnings = new Warnings("the job report");
        withShop(() -> {
            try (Lease busy = other.lock("stock").acquire()) {
                assertThat(shop.order(this::book)).isEmpty();
                shop.report(this::book);
                busy.check();
            }
            assertThat(shop.order(this::bookAndRollBack)).isPresent();
            shop.report(this::bookAndRollBack);
            assertThat(shop.order(this::book)).isEqualTo(shop.order(this::book));
            shop.report(this::book);
            assertThat(ledger.effects()).isEqualTo(2);
            assertThat(history("report")).containsExactly(
                    "failed its @Locked found the lock busy", "failed its transaction was rolled back", "ok");
        });
        assertThat(output).contains("Shop.order is not marked as done");
        assertThat(warnings.contain("is not marked as done")).isTrue();
    }

    @Test
    void aScheduledRunThatRollsBackIsRetried() throws Exception {
        AtomicInteger attempts = new AtomicInteger();
        Callable<String> work = () -> attempts.incrementAndGet() == 1 ? bookAndRollBack() : book();
        run("postgres", application(Jdbc.class, Nightly.class, LockedJobTest.Scheduling.class)
                .withBean(Callable.class, () -> work), () -> Await.until(() -> ledger.effects() == 1));
        assertThat(attempts).hasValue(2);
    }

    @Test
    void aCallersRollbackLeavesNoMarker() throws Exception {
        withShop(() -> {
            assertThatThrownBy(() -> inTransaction(false, () -> shop.order(this::book))).hasMessageContaining("LH0542");
            assertThat(shop.order(this::book)).isPresent();
            assertThat(ledger.effects()).isOne();
        });
    }

    @Test
    void aRetryRestartsTheMethodOnlyWhileItsLeaseIsHeld() throws Exception {
        withShop(() -> {
            AtomicInteger tries = new AtomicInteger();
            assertThatThrownBy(() -> shop.retriedJob(() -> {
                if (tries.incrementAndGet() == 1) {
                    CurrentLease.get().setDeadline(Duration.ZERO);
                    new CountDownLatch(1).await();
                }
                return null;
            })).isInstanceOf(LeaseLostException.class);
            assertThat(tries.getAndSet(0)).isEqualTo(1);

            String receipt = shop.retriedCall(() -> book() + 1 / tries.getAndIncrement());
            assertThat(shop.retriedCall(this::book)).isEqualTo(receipt);
            assertThat(ledger.effects()).isEqualTo(1);
        });
    }

    @Test
    void aBlockedFenceNamesTheSession() throws Exception {
        Warnings warnings = new Warnings("the fence of stock");
        withShop(() -> {
            try (Connection frozen = ledger.source().getConnection()) {
                frozen.setAutoCommit(false);
                Fence.fence(frozen, "stock", 1);
                String session = "is blocked by the session " + Ledger.number(frozen, "SELECT pg_backend_pid()");
                Future<?> successor = client.lock("stock").ttl(Await.SHORT).runAsync(lease -> {
                    inTransaction(true, () -> Fence.fence(DataSourceUtils.getConnection(pool), lease));
                    return null;
                });
                Await.until(() -> warnings.contain(session));
                frozen.commit();
                Await.result(successor);
            }
        });
    }
}
