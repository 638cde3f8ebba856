package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowableOfType;

import io.leasehold.BusyException;
import io.leasehold.Lease;
import io.leasehold.Leasehold;
import io.leasehold.support.Await;
import io.leasehold.support.Requests;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Test;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** The read, semaphore, multi-name, fair and skipping forms of {@code @Locked}. */
class FormsTest extends WithContext {
    static class Forms {
        @Locked("'n:1'")
        Lease write(Callable<Lease> work) throws Exception {
            return work.call();
        }

        @Locked(value = "'n:1'", read = true)
        Lease read(Callable<Lease> work) throws Exception {
            return work.call();
        }

        @Locked(value = "'n:1'", permits = "${app.permits:2}")
        Lease permit(Callable<Lease> work) throws Exception {
            return work.call();
        }

        @Locked(value = "'n:1'", permits = "8")
        Lease oneOfEight(Callable<Lease> work) throws Exception {
            return work.call();
        }

        @Locked(value = "'n:' + #each", each = "#ids")
        Lease all(Object ids, Callable<Lease> work) throws Exception {
            return work.call();
        }

        @Locked(value = "'n:1'", fair = true, waitFor = "1m")
        long fair() {
            return CurrentLease.get().check();
        }

        @Locked(value = "'n:1'", skipIfBusy = true)
        void skips(Runnable work) {
            work.run();
        }

        @Locked(value = "'n:1'", skipIfBusy = true, waitFor = "10ms")
        Optional<String> optional() {
            return Optional.of("ran");
        }

        @Locked(value = "'n:1'", skipIfBusy = true)
        CompletableFuture<Optional<String>> future() {
            return CompletableFuture.completedFuture(Optional.of("ran"));
        }
    }

    @FunctionalInterface
    private interface Check {
        void of(Forms forms) throws Exception;
    }

    private void with(Check check) {
        application(Forms.class).withPropertyValues("leasehold.wait-for=0")
                .run(context -> check.of(context.getBean(Forms.class)));
    }

    @Test
    void readersShareTheLockAndKeepAWriterOut() {
        with(forms -> {
            try (Lease reader = other.readLock("n:1").acquire()) {
                assertThat(forms.read(CurrentLease::get).token()).isNotEqualTo(reader.token());
                assertThatThrownBy(() -> forms.write(CurrentLease::get)).isInstanceOf(BusyException.class);
            }
            forms.read(() -> {
                assertThat(other.lock("n:1").tryAcquire()).isEmpty();
                return null;
            });
        });
    }

    @Test
    void aSemaphoreAdmitsItsPermits() {
        with(forms -> {
            try (Lease first = other.semaphore("n:1", 2).acquire()) {
                forms.permit(() -> {
                    assertThatThrownBy(() -> Await.result(Await.inThread(() -> forms.permit(() -> first))))
                            .hasCauseInstanceOf(BusyException.class);
                    return null;
                });
            }
            assertThat(isFree("n:1")).isTrue();
        });
    }

    @Test
    void eachElementGetsALock() {
        with(forms -> {
            for (Object ids : List.of(List.of(2, 1, 2), new long[] {1, 2})) {
                assertThat(forms.all(ids, CurrentLease::get).tokens()).containsOnlyKeys("n:1", "n:2");
            }
            try (Lease second = other.lock("n:2").acquire()) {
                assertThatThrownBy(() -> forms.all(List.of(1, 2), () -> second)).isInstanceOf(BusyException.class);
                Await.until(() -> isFree("n:1"));
            }
            for (Object ids : Arrays.asList(null, 1, List.of(), Arrays.asList(1, null), List.of(new Object()))) {
                assertThatThrownBy(() -> forms.all(ids, CurrentLease::get))
                        .isInstanceOf(IllegalArgumentException.class).hasMessageContaining("Forms.all");
            }
        });
    }

    @Test
    void fairCallsKeepTheirPlacesInTheStoresQueue() {
        with(forms -> {
            List<Future<Long>> calls = new ArrayList<>();
            try (Lease held = other.lock("n:1").acquire()) {
                while (calls.size() < 3) {
                    calls.add(Await.inThread(forms::fair));
                    awaitWaiters(held.name(), calls.size());
                }
            }
            assertThat(List.of(Await.result(calls.get(0)), Await.result(calls.get(1)), Await.result(calls.get(2))))
                    .isSorted();
        });
    }

    @Test
    void aNestedCallSharesALeaseThatCoversIt() {
        with(forms -> {
            List<Callable<Lease>> shared = List.of(
                    () -> forms.write(() -> same(forms.read(CurrentLease::get))),
                    () -> forms.read(() -> same(forms.read(CurrentLease::get))),
                    () -> forms.permit(() -> same(forms.permit(CurrentLease::get))),
                    () -> forms.permit(() -> same(forms.oneOfEight(CurrentLease::get))),
                    () -> forms.all(List.of(1, 2), () -> same(forms.all(List.of(2, 1), CurrentLease::get))));
            for (Callable<Lease> call : shared) {
                assertThat(call.call().isValid()).isFalse();
            }
            List<Callable<Lease>> refused = List.of(
                    () -> forms.read(() -> forms.write(CurrentLease::get)),
                    () -> forms.permit(() -> forms.write(CurrentLease::get)),
                    () -> forms.oneOfEight(() -> forms.permit(CurrentLease::get)),
                    () -> forms.write(() -> forms.all(List.of(1, 2), CurrentLease::get)),
                    () -> forms.all(List.of(1, 2), () -> forms.write(CurrentLease::get)));
            for (Callable<Lease> call : refused) {
                assertThatThrownBy(call::call).hasMessageContaining("in another form or with other names");
            }
        });
    }

    @Test
    void aCallersTransactionKeepsEveryFormAndCanCallItAgain() {
        application(TransactionTest.Database.class, Forms.class).run(context -> {
            Forms forms = context.getBean(Forms.class);
            PlatformTransactionManager manager = context.getBean(PlatformTransactionManager.class);
            List<Callable<Lease>> calls = List.of(() -> forms.read(CurrentLease::get),
                    () -> forms.permit(CurrentLease::get), () -> forms.all(List.of(1, 2), CurrentLease::get));
            for (Callable<Lease> call : calls) {
                var transaction = manager.getTransaction(new TransactionTemplate());
                try {
                    assertThat(call.call().tokens()).isEqualTo(call.call().tokens());
                    assertThat(isFree("n:1")).isFalse();
                } finally {
                    manager.commit(transaction);
                }
                assertThat(isFree("n:1")).isTrue();
            }
        });
    }

    @Test
    void aBusyLockSkipsTheCallButTheMethodsOwnExceptionDoesNot() {
        with(forms -> {
            try (Lease held = other.lock("n:1").acquire()) {
                forms.skips(held::release);
                assertThat(held.isValid()).isTrue();
                assertThat(forms.optional()).isEmpty();
                assertThat(forms.future().join()).isEmpty();
            }
            assertThat(forms.optional()).contains("ran");
            assertThat(forms.future().join()).contains("ran");
            BusyException own = catchBusy();
            assertThatThrownBy(() -> forms.skips(() -> {
                throw own;
            })).isSameAs(own);
        });
    }

    @Test
    void aSkipDoesNotLookUpTheHolder() {
        LeaseholdBuilderCustomizer counting = builder -> builder.collectMetrics(true);
        // This name replaces the starter's own metrics, which would take the measurements.
        application(Forms.class).withPropertyValues("leasehold.wait-for=0")
                .withBean("leaseholdMetrics", LeaseholdBuilderCustomizer.class, () -> counting).run(context -> {
                    Forms forms = context.getBean(Forms.class);
                    Leasehold counted = context.getBean(Leasehold.class);
                    try (Lease held = other.lock("n:1").acquire()) {
                        forms.skips(held::release);
                        assertThat(Requests.takeFrom(counted)).isEqualTo(new Requests(1, 0));
                        assertThat(forms.future().join()).isEmpty();
                        assertThat(Requests.takeFrom(counted)).isEqualTo(new Requests(1, 0));
                        assertThat(catchThrowableOfType(BusyException.class, () -> forms.write(() -> held)).holder())
                                .isPresent();
                    }
                });
    }

    private BusyException catchBusy() throws InterruptedException {
        try (Lease held = other.lock("own").acquire()) {
            return catchThrowableOfType(BusyException.class, () -> client.lock(held.name()).acquire(Duration.ZERO));
        }
    }

    private static Lease same(Lease inner) {
        assertThat(inner).isSameAs(CurrentLease.get());
        return inner;
    }
}
