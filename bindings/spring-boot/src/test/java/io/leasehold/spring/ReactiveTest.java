package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.BusyException;
import io.leasehold.Lease;
import io.leasehold.LeaseLostException;
import io.leasehold.support.Await;
import io.leasehold.support.Child;
import java.io.File;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.transaction.ReactiveTransaction;
import org.springframework.transaction.ReactiveTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.reactive.GenericReactiveTransaction;
import reactor.core.Disposable;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Schedulers;
import reactor.util.context.Context;

/** {@code Mono}, {@code Flux} and futures under {@code @Locked}, with cancellation and loss. */
class ReactiveTest extends WithContext {
    private static final Mono<Lease> LEASE = Mono.deferContextual(context -> Mono.just(context.get(Lease.class)));
    private static final Mono<Lease> LOSES = LEASE.doOnNext(lease -> lease.setDeadline(Duration.ZERO));

    static class Work {
        // With `fair`, the store sees each waiter of this client.
        @Locked(value = "'x'", waitFor = "1m", fair = true)
        <T> Mono<T> mono(Callable<Mono<T>> work) throws Exception {
            return work.call();
        }

        @Locked(value = "'x'", waitFor = "1m", fair = true)
        <T> Flux<T> flux(Callable<Flux<T>> work) throws Exception {
            return work.call();
        }

        @Locked(value = "'x'", waitFor = "1m", fair = true)
        CompletableFuture<Long> future() {
            return CompletableFuture.completedFuture(CurrentLease.get().check());
        }

        @Locked(value = "'x'", waitFor = "0")
        Flux<String> impatient() {
            return Flux.just("ran");
        }

        @Locked(value = "'x'", skipIfBusy = true)
        Mono<String> skippedMono() {
            return Mono.just("ran");
        }

        @Locked(value = "'x'", skipIfBusy = true)
        Flux<String> skippedFlux() {
            return Flux.just("ran");
        }

        @Locked("'x'")
        String blocking() {
            return "ran";
        }

        @Idempotent("'key'")
        String once() {
            return "ran";
        }

        @Locked("'x'")
        @Transactional
        Mono<Lease> inTransaction(Mono<Lease> work) {
            CurrentLease.get().check();
            return work;
        }
    }

    static class Manager implements ReactiveTransactionManager {
        final List<String> ends = new CopyOnWriteArrayList<>();

        @Override
        public Mono<ReactiveTransaction> getReactiveTransaction(TransactionDefinition definition) {
            ReactiveTransaction begun =
                    new GenericReactiveTransaction(null, new Object(), true, true, false, false, false, null);
            return Mono.just(begun).publishOn(Schedulers.parallel());
        }

        @Override
        public Mono<Void> commit(ReactiveTransaction transaction) {
            return LEASE.doOnNext(lease -> ends.add("commit " + lease.isValid())).then();
        }

        @Override
        public Mono<Void> rollback(ReactiveTransaction transaction) {
            return Mono.fromRunnable(() -> ends.add("rollback"));
        }
    }

    @FunctionalInterface
    private interface Check {
        void of(Work work) throws Exception;
    }

    private void with(Check check) {
        application(Work.class).run(context -> check.of(context.getBean(Work.class)));
    }

    private static <T> T onEventLoop(Callable<T> call) {
        return Mono.fromCallable(call).subscribeOn(Schedulers.single()).block(Await.TIMEOUT);
    }

    @Test
    void eachSubscriptionLocksAndCallsTheMethod(CapturedOutput output) {
        with(work -> {
            Mono<Long> token = work.mono(() -> {
                Lease current = CurrentLease.get();
                return LEASE.map(lease -> lease == current ? lease.check() : -1);
            });
            assertThat(isFree("x")).isTrue();
            assertThat(token.repeat(2).collectList().block()).isSorted().doesNotHaveDuplicates().hasSize(3);
            assertThat(work.flux(() -> Flux.range(0, 3).map(number -> isFree("x"))).collectList().block())
                    .containsExactly(false, false, false);
            assertThat(isFree("x")).isTrue();
            assertThat(work.mono(() -> Mono.deferContextual(context -> Mono.just(context.get("user"))))
                    .contextWrite(Context.of("user", "ann")).block()).isEqualTo("ann");
            assertThat(work.mono(Mono::empty).blockOptional()).isEmpty();
        });
        assertThat(output).doesNotContain("WARN", "ERROR");
    }

    @Test
    void aFailureReachesTheSubscriberAfterTheRelease() {
        with(work -> {
            IOException failure = new IOException();
            List<Mono<?>> calls = List.of(work.mono(() -> Mono.error(failure)),
                    work.flux(() -> Flux.error(failure)).then(), work.mono(() -> {
                        throw failure;
                    }), work.flux(() -> {
                        throw failure;
                    }).then());
            for (Mono<?> call : calls) {
                assertThat(call.materialize().block().getThrowable()).isSameAs(failure);
                assertThat(isFree("x")).isTrue();
            }
        });
    }

    @Test
    void anEventLoopStaysFreeWhileItsCallsWait(CapturedOutput output) {
        with(work -> {
            Lease held = other.lock("x").acquire();
            List<CompletableFuture<Long>> calls = onEventLoop(() -> List.of(work.future(),
                    work.mono(() -> LEASE.map(Lease::check)).toFuture(),
                    work.flux(() -> LEASE.map(Lease::check).flux()).single().toFuture()));
            awaitWaiters("x", 3);
            held.release();
            for (CompletableFuture<Long> call : calls) {
                assertThat(Await.result(call)).isGreaterThan(held.token());
            }
        });
        assertThat(output).doesNotContain("WARN", "ERROR");
    }

    @Test
    void aBlockingMethodOnAnEventLoopWarnsOnce(CapturedOutput output) {
        with(work -> onEventLoop(() -> work.blocking() + work.blocking() + work.once()));
        assertThat(output.getAll()).containsOnlyOnce("Work.blocking stops the event loop")
                .contains("return a Mono", "Work.once stops the event loop", "boundedElastic");
    }

    @Test
    void aCancelledWaiterLeavesTheQueueAndNeverRuns(CapturedOutput output) {
        with(work -> {
            AtomicInteger runs = new AtomicInteger();
            try (Lease held = other.lock("x").acquire()) {
                List<CompletableFuture<?>> calls = onEventLoop(() -> List.of(work.future(),
                        work.mono(() -> Mono.just(runs.incrementAndGet())).toFuture(),
                        work.flux(() -> Flux.just(runs.incrementAndGet())).then().toFuture()));
                awaitWaiters(held.name(), 3);
                calls.forEach(call -> call.cancel(true));
                awaitWaiters(held.name(), 0);
            }
            assertThat(isFree("x")).isTrue();
            assertThat(runs).hasValue(0);
        });
        assertThat(output).doesNotContain("WARN", "ERROR");
    }

    @Test
    void aCancelledMonoKeepsTheLockUntilItsWorkEnds(CapturedOutput output) {
        with(work -> {
            CompletableFuture<Lease> started = new CompletableFuture<>();
            CompletableFuture<String> rest = new CompletableFuture<>();
            Disposable call = work.mono(() -> LEASE.doOnNext(started::complete).then(Mono.fromFuture(rest)))
                    .subscribe();
            Lease lease = Await.result(started);
            call.dispose();
            assertThatThrownBy(work.impatient()::blockLast).isInstanceOf(BusyException.class);
            assertThat(lease.isValid()).isTrue();
            assertThat(rest.completeExceptionally(new IOException())).isTrue();
            Await.until(() -> output.getAll().contains("Work.mono failed after its caller had stopped waiting"));
            assertThat(isFree("x")).isTrue();
        });
    }

    @Test
    void aCancelledFluxCancelsItsSourceAndThenReleases(CapturedOutput output) {
        with(work -> {
            CompletableFuture<Boolean> wasHeld = new CompletableFuture<>();
            Flux<Lease> endless = work.flux(() -> LEASE.flatMapMany(lease -> Flux.just(lease).concatWith(Flux.never())
                    .doOnCancel(() -> wasHeld.complete(lease.isValid()))));
            assertThat(endless.blockFirst(Await.TIMEOUT)).isNotNull();
            assertThat(Await.result(wasHeld)).isTrue();
            Await.until(() -> isFree("x"));
        });
        assertThat(output).doesNotContain("WARN", "ERROR");
    }

    @Test
    void aFluxThatIsCancelledDuringItsMethodKeepsTheLockUntilThatReturns() {
        with(work -> {
            CompletableFuture<Lease> started = new CompletableFuture<>();
            CompletableFuture<Flux<String>> rest = new CompletableFuture<>();
            Lease held = other.lock("x").acquire();
            Disposable call = work.flux(() -> {
                started.complete(CurrentLease.get());
                return Await.result(rest);
            }).subscribe();
            held.release();
            Lease lease = Await.result(started);
            call.dispose();
            assertThat(lease.isValid()).isTrue();
            rest.complete(Flux.never());
            Await.until(() -> isFree("x"));
        });
    }

    @Test
    void noLeaseIsLeftWhenCancellationsRaceWithGrants(CapturedOutput output) {
        with(work -> {
            for (int round = 0; round < 100; round++) {
                Mono<?> call = round % 2 == 0 ? work.mono(() -> LEASE) : work.flux(Flux::never).then();
                call.take(Duration.ofNanos(round * 30_000L)).block(Await.TIMEOUT);
            }
            Await.until(() -> isFree("x"));
        });
        assertThat(output).doesNotContain("ERROR");
    }

    @Test
    void aLossFailsAMonoAndStopsAFlux() {
        with(work -> {
            assertThatThrownBy(work.mono(() -> LOSES)::block).isInstanceOf(LeaseLostException.class);
            CompletableFuture<Boolean> isCancelled = new CompletableFuture<>();
            CompletableFuture<Lease> started = new CompletableFuture<>();
            CompletableFuture<Void> idle = work.flux(() -> LEASE.flatMapMany(lease -> Flux.never()
                    .doOnRequest(count -> started.complete(lease)).doOnCancel(() -> isCancelled.complete(true))))
                    .then().toFuture();
            Await.result(started).setDeadline(Duration.ZERO);
            assertThatThrownBy(() -> Await.result(idle)).hasCauseInstanceOf(LeaseLostException.class);
            assertThat(Await.result(isCancelled)).isTrue();

            List<Lease> received = new ArrayList<>();
            assertThatThrownBy(work.flux(LOSES::flux).doOnNext(received::add)::blockLast)
                    .isInstanceOf(LeaseLostException.class);
            assertThat(received).isEmpty();
        });
    }

    @Test
    void aBusyLockSkipsOnlyTheMethodsThatAskForIt() {
        with(work -> {
            Flux<String> both = work.skippedMono().concatWith(work.skippedFlux());
            assertThat(both.collectList().block()).containsExactly("ran", "ran");
            try (Lease held = other.lock("x").acquire()) {
                assertThat(both.collectList().block()).isEmpty();
                assertThatThrownBy(work.impatient()::blockLast).hasMessageContaining(held.name());
            }
        });
    }

    @Test
    void aNestedCallForTheSameLockIsRefused() {
        with(work -> {
            assertThatThrownBy(work.mono(work::skippedMono)::block).hasMessageContaining("already holds x");
            assertThatThrownBy(work.flux(work::impatient)::blockLast).hasMessageContaining("already holds x");
            assertThat(isFree("x")).isTrue();
        });
    }

    @Test
    void anApplicationNeedsNeitherReactorNorTransactions() throws Exception {
        String path = Stream.of(System.getProperty("java.class.path").split(File.pathSeparator))
                .filter(entry -> !entry.matches(".*(reactor-|reactive-|spring-(tx|test|integration)-)[^/]*\\.jar"))
                .collect(Collectors.joining(File.pathSeparator));
        List<String> command = Child.java(List.of("-cp", path, WithoutReactor.class.getName()));
        try (Child child = new Child(directory, Map.of(), command)) {
            assertThat(child.succeed()).contains("held now and later");
        }
    }

    @Test
    void aReactiveTransactionEndsInsideTheLockAndRollsBackAfterALoss() {
        application(TransactionTest.Enabled.class, Manager.class, Work.class).run(context -> {
            Work work = context.getBean(Work.class);
            assertThat(work.inTransaction(LEASE).block().isValid()).isFalse();
            assertThatThrownBy(work.inTransaction(LOSES)::block).isInstanceOf(LeaseLostException.class);
            assertThat(context.getBean(Manager.class).ends).containsExactly("commit true", "rollback");
        });
    }
}
