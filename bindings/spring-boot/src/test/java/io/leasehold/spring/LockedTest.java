package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.BusyException;
import io.leasehold.Lease;
import io.leasehold.LeaseLostException;
import io.leasehold.Leasehold;
import io.leasehold.TimedOutException;
import io.leasehold.support.Await;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.scheduling.annotation.Async;
import org.springframework.scheduling.annotation.EnableAsync;

/** What a call of a {@code @Locked} method locks, and for how long. */
class LockedTest extends WithContext {
    record Order(Long id) {
    }

    interface Named {
        @Locked("'named:' + #id")
        String name(long id);
    }

    @EnableAsync(proxyTargetClass = true)
    static class Orders implements Named {
        @Locked("'order:' + #id")
        <T> T run(Object id, Callable<T> work) throws Exception {
            return work.call();
        }

        @Locked(value = "'${app.prefix}:' + #order.id + ':' + #p1.toUpperCase()", waitFor = "${app.wait}", ttl = "7s")
        Lease detailed(Order order, String part) {
            assertThat(CurrentLease.get().remaining()).isPositive().isLessThan(Duration.ofSeconds(7));
            return CurrentLease.get();
        }

        @Locked("'order:' + #id")
        CompletableFuture<String> later(long id, Callable<CompletableFuture<String>> work) throws Exception {
            return work.call();
        }

        @Locked("#id == null ? 'none' : #id + ':' + (#part ?: 'all')")
        String withDefaults(Long id, String part) {
            return CurrentLease.get().name();
        }

        @Async
        @Locked("'order:' + #id")
        Future<Long> inBackground(long id) {
            return CompletableFuture.completedFuture(CurrentLease.get().check());
        }

        @Override
        public String name(long renamed) {
            return CurrentLease.get().name();
        }
    }

    @FunctionalInterface
    private interface Check {
        void of(Orders orders) throws Exception;
    }

    private ApplicationContextRunner shop() {
        return application(Orders.class).withPropertyValues("app.prefix=shop", "app.wait=0");
    }

    private void with(Check check) {
        shop().run(context -> check.of(context.getBean(Orders.class)));
    }

    @Test
    void theLockIsHeldDuringTheMethodAndReleasedAfterAnyEnd() {
        with(orders -> {
            long token = orders.run(17, () -> other.inspect("order:17").holders().get(0).token()
                    - CurrentLease.get().check());
            assertThat(token).isZero();
            assertThatThrownBy(() -> orders.run(17, () -> {
                throw new IOException();
            })).isInstanceOf(IOException.class);
            assertThat(isFree("order:17")).isTrue();
            assertThatThrownBy(CurrentLease::get).hasMessageContaining("no @Locked method");
        });
    }

    @Test
    void namesComeFromArgumentsAndPlaceholders() {
        with(orders -> {
            assertThat(orders.detailed(new Order(17L), "a").name()).isEqualTo("shop:17:A");
            assertThat(orders.name(3)).isEqualTo("named:3");
            assertThat(orders.withDefaults(null, null)).isEqualTo("none");
            assertThat(orders.withDefaults(4L, null)).isEqualTo("4:all");
        });
    }

    @Test
    void anArgumentStaysText() {
        with(orders -> {
            for (String id : List.of("#{1 + 1}", "${app.prefix}", "' + #p1 + '", "T(java.lang.Math).PI", "null")) {
                assertThat(orders.run(id, () -> CurrentLease.get().name())).isEqualTo("order:" + id);
            }
        });
    }

    @Test
    void aValueThatWouldNameAnotherLockIsRefused() {
        with(orders -> {
            for (Object id : new Object[] {null, Optional.empty(), new Object(), new long[] {1}, List.of(1)}) {
                assertThatThrownBy(() -> orders.run(id, () -> "ran")).isInstanceOf(IllegalArgumentException.class)
                        .hasMessageContainingAll("Orders.run", "lock's name");
            }
            assertThatThrownBy(() -> orders.detailed(new Order(null), "a")).hasMessageContaining("is null");
            assertThatThrownBy(() -> orders.detailed(null, "a")).isInstanceOf(IllegalArgumentException.class);
        });
    }

    @Test
    void aBusyLockIsWaitedForOrThrows() throws Exception {
        try (Lease first = other.lock("shop:17:A").acquire(); Lease second = other.lock("order:17").acquire()) {
            shop().withPropertyValues("leasehold.wait-for=20ms").run(context -> {
                Orders orders = context.getBean(Orders.class);
                assertThatThrownBy(() -> orders.detailed(new Order(17L), "a")).isExactlyInstanceOf(BusyException.class)
                        .hasMessageContaining(first.name());
                assertThatThrownBy(() -> orders.run(17, () -> 1)).isInstanceOf(TimedOutException.class);
                Thread.currentThread().interrupt();
                assertThatThrownBy(() -> orders.name(1)).isInstanceOf(CancellationException.class);
                assertThat(Thread.interrupted()).isTrue();
            });
            shop().withPropertyValues("leasehold.wait-for=1m").run(context -> {
                Future<Long> waiting = context.getBean(Orders.class).inBackground(17);
                awaitWaiters("order:17", 1);
                second.release();
                assertThat(Await.result(waiting)).isGreaterThan(second.token());
            });
        }
    }

    @Test
    void aThreadEntersItsOwnLockAgain() {
        shop().run(context -> {
            Orders orders = context.getBean(Orders.class);
            orders.run(1, () -> {
                Lease outer = CurrentLease.get();
                assertThat(orders.run(2, () -> orders.run(1, CurrentLease::get))).isSameAs(outer);
                assertThat(context.getBean(Leasehold.class).lock("order:1").reentrant().lease()).isSameAs(outer);
                assertThatThrownBy(() -> orders.later(1, CompletableFuture::new)).hasMessageContaining("already holds");
                return CurrentLease.get().check();
            });
            assertThat(orders.later(1, () -> CompletableFuture.completedFuture(orders.run(1, () -> "in"))).join())
                    .isEqualTo("in");
        });
    }

    @Test
    void aLostLockFailsTheCall() {
        Callable<CompletableFuture<String>> loses = () -> {
            Lease lease = CurrentLease.get();
            lease.setDeadline(Duration.ofMillis(1));
            Await.until(() -> !lease.isValid());
            return CompletableFuture.completedFuture("done");
        };
        with(orders -> {
            assertThatThrownBy(() -> orders.run(1, loses)).isInstanceOf(LeaseLostException.class);
            assertThatThrownBy(orders.later(2, loses)::join).hasCauseInstanceOf(LeaseLostException.class);
        });
    }

    @Test
    void aFutureKeepsTheLockUntilItIsDoneEvenIfTheCallerCancels() {
        shop().withPropertyValues("leasehold.wait-for=0").run(context -> {
            Orders orders = context.getBean(Orders.class);
            CompletableFuture<String> work = new CompletableFuture<>();
            orders.later(1, () -> work).cancel(true);
            assertThatThrownBy(() -> orders.later(1, CompletableFuture::new)).isInstanceOf(BusyException.class);
            assertThatThrownBy(() -> orders.run(1, () -> 1)).isInstanceOf(BusyException.class);
            assertThat(work.complete("done")).isTrue();
            Await.until(() -> isFree("order:1"));

            assertThatThrownBy(orders.later(2, () -> CompletableFuture.failedFuture(new IOException()))::join)
                    .hasCauseInstanceOf(IOException.class);
            assertThatThrownBy(() -> orders.later(2, () -> {
                throw new IOException();
            })).isInstanceOf(IOException.class);
            assertThat(orders.later(2, () -> null)).isNull();
            assertThat(isFree("order:2")).isTrue();
        });
    }

    @Test
    void anUndeclaredFutureIsAwaitedAndAnUndeclaredStreamIsRefused() {
        with(orders -> {
            FutureTask<Boolean> work = new FutureTask<>(() -> isFree("order:1"));
            CompletableFuture<Thread> caller = new CompletableFuture<>();
            Future<Object> call = Await.inThread(() -> orders.run(1, () -> {
                caller.complete(Thread.currentThread());
                return work;
            }));
            Await.until(() -> Await.result(caller).getState() == Thread.State.WAITING);
            work.run();
            assertThat(Await.result(call)).isSameAs(work);
            assertThat(work.get()).isFalse();
            assertThatThrownBy(() -> orders.run(1, Stream::empty)).hasMessageContaining("after the release");
            assertThat(isFree("order:1")).isTrue();
        });
    }

    @Test
    void itWorksWithoutSpringBootsProxies() {
        shop().withPropertyValues("spring.aop.auto=false")
                .run(context -> assertThat(context.getBean(Named.class).name(3)).isEqualTo("named:3"));
    }
}
