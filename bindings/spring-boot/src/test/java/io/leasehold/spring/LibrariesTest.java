package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.Lease;
import io.leasehold.LeaseLock;
import io.leasehold.Leasehold;
import io.leasehold.support.Await;
import io.leasehold.support.RedisServer;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.binder.MeterBinder;
import io.micrometer.prometheusmetrics.PrometheusConfig;
import io.micrometer.prometheusmetrics.PrometheusMeterRegistry;
import java.util.List;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.Lock;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.junit.jupiter.api.Test;
import org.springframework.boot.test.context.FilteredClassLoader;
import org.springframework.context.ApplicationContext;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import org.springframework.integration.support.locks.DefaultLockRegistry;
import org.springframework.integration.support.locks.LockRegistry;
import org.springframework.test.util.ReflectionTestUtils;

/** The beans for ShedLock, Spring Integration, the health endpoint and Micrometer. */
@SuppressWarnings({"rawtypes", "unchecked"}) // These tests also run with Spring Boot 3.
class LibrariesTest extends WithContext {
    @EnableSchedulerLock(defaultLockAtMostFor = "10m")
    static class Jobs {
    }

    static class Report {
        @SchedulerLock(name = "report")
        public void run(Runnable work) {
            work.run();
        }
    }

    @Test
    void shedLockRecordsFailuresAndObeysPauses() {
        application(Jobs.class, Report.class).run(context -> {
            Report report = context.getBean(Report.class);
            AtomicInteger runs = new AtomicInteger();
            report.run(runs::incrementAndGet);
            assertThatThrownBy(() -> report.run(() -> Integer.parseInt("x"))).isInstanceOf(NumberFormatException.class);
            assertThat(history("report")).containsExactly("ok", "failed java.lang.NumberFormatException");
            cli("pause", "report", "--for=10m");
            report.run(runs::incrementAndGet);
            assertThat(runs).hasValue(1);
        });
    }

    @Test
    void theRegistryLocksTheKeysName() {
        application().run(context -> {
            LockRegistry registry = context.getBean(LockRegistry.class);
            UUID key = UUID.randomUUID();
            registry.obtain(key).lock();
            Lock again = registry.obtain(key.toString());
            assertThat(again.tryLock()).isTrue();
            assertThat(Await.result(Await.<Boolean>inThread(again::tryLock))).isFalse();
            again.unlock();
            assertThat(isFree(key.toString())).isFalse();
            again.unlock();
            assertThat(isFree(key.toString())).isTrue();
            assertThatThrownBy(() -> registry.obtain(new Object())).hasMessageContaining("no toString()");
        });
    }

    @Test
    void theRegistryElectsALeaderAgainAfterALoss() {
        application().withPropertyValues("leasehold.ttl=5s").run(context -> {
            LockRegistryLeaderInitiator initiator =
                    new LockRegistryLeaderInitiator(context.getBean(LockRegistry.class));
            initiator.start();
            Await.until(initiator.getContext()::isLeader);
            long token = other.inspect("leader").holders().get(0).token();
            other.breakLeaseNow("leader", token);
            Await.until(() -> other.inspect("leader").holders().stream().anyMatch(holder -> holder.token() > token));
            initiator.stop();
            Await.until(() -> isFree("leader"));
        });
    }

    @Test
    void healthFollowsTheStore() throws Exception {
        try (RedisServer redis = new RedisServer(directory, "--requirepass", "hunter2")) {
            unconfigured().withPropertyValues("leasehold.url=" + redis.url(), "leasehold.password=hunter2",
                    "leasehold.timeout=2s").run(context -> {
                        Await.until(() -> health(context).startsWith("UP {store=" + redis.url()));
                        redis.kill();
                        assertThat(health(context)).startsWith("DOWN").contains("code=LH").doesNotContain("hunter2");
                    });
        }
    }

    @Test
    void metricsHaveTheEnginesNamesAndNoLockNames() {
        PrometheusMeterRegistry registry = new PrometheusMeterRegistry(PrometheusConfig.DEFAULT);
        application().withBean(MeterRegistry.class, () -> registry).run(context -> {
            context.getBean(MeterBinder.class).bindTo(registry);
            assertThat(registry.scrape()).contains("leasehold_lost_total{reason=\"expired\",store=\"sqlite\"} 0.0");
            LeaseLock lock = context.getBean(Leasehold.class).lock("order:17");
            lock.acquire().close();
            try (Lease lease = lock.acquire()) {
                assertThat(lock.tryAcquire()).as(lease.name()).isEmpty();
            }
            for (String line : List.of("acquire_total{outcome=\"granted\",store=\"sqlite\"} 2.0",
                    "acquire_total{outcome=\"busy\",store=\"sqlite\"} 1.0", "hold_seconds_count{store=\"sqlite\"} 2",
                    "acquire_wait_seconds_count{outcome=\"granted\",store=\"sqlite\"} 2",
                    "store_request_seconds")) {
                // The binder's thread publishes one metric after another.
                Await.until(() -> registry.scrape().contains("leasehold_" + line));
            }
            assertThat(registry.scrape()).doesNotContain("order");
        });
    }

    @Test
    void eachBeanBacksOff() {
        LockProvider provider = configuration -> Optional.empty();
        application().withBean(LockProvider.class, () -> provider).withBean(DefaultLockRegistry.class)
                .withBean("leaseholdHealthIndicator", String.class, () -> "own")
                .withBean("leaseholdMetrics", String.class, () -> "own").run(context -> {
                    assertThat(context).doesNotHaveBean(MeterBinder.class);
                    assertThat(context).getBean(LockProvider.class).isSameAs(provider);
                    assertThat(context).getBean(LockRegistry.class).isInstanceOf(DefaultLockRegistry.class);
                    assertThat(context).getBean("leaseholdHealthIndicator").isEqualTo("own");
                });
        application().withPropertyValues("management.health.leasehold.enabled=false")
                .run(context -> assertThat(context).doesNotHaveBean("leaseholdHealthIndicator"));
        application().withClassLoader(new FilteredClassLoader("net.javacrumbs", "org.springframework.integration",
                "org.springframework.boot.health", "org.springframework.boot.actuate", "io.micrometer.core"))
                .run(context -> assertThat(context).hasSingleBean(Leasehold.class).doesNotHaveBean(LockProvider.class)
                        .doesNotHaveBean(LockRegistry.class).doesNotHaveBean("leaseholdHealthIndicator"));
    }

    private static String health(ApplicationContext context) {
        Object health = ReflectionTestUtils.invokeMethod(context.getBean("leaseholdHealthIndicator"), "health");
        return health.toString();
    }
}
