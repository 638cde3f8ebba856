package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.Leasehold;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.AutoConfigurationPackage;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.ApplicationContext;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.test.annotation.DirtiesContext.HierarchyMode;
import org.springframework.test.context.TestContext;
import org.springframework.test.context.TestContextManager;
import org.springframework.test.context.transaction.TestTransaction;
import org.springframework.transaction.annotation.Transactional;

/** The annotations in an application's own tests. The frameworks test has a real {@code @JdbcTest} and a mock. */
class TestContextsTest extends WithContext {
    static class Service implements Supplier<String> {
        @Override
        @Locked("'locked'")
        public String get() {
            return CurrentLease.get().name();
        }

        @Idempotent("'key'")
        public String once() {
            return "at " + System.nanoTime();
        }

        @Scheduled(cron = "-")
        @LockedJob("job")
        public void job() {
            CurrentJob.get().check();
        }
    }

    /** Stands for {@code @EnableAutoConfiguration} without the starter's. */
    @AutoConfigurationPackage
    static class Application {
    }

    @ImportAutoConfiguration(LeaseholdAutoConfiguration.class)
    static class Imported {
    }

    @SpringBootTest(classes = Service.class, properties = "leasehold.store=datasource")
    static class Classes {
    }

    @SpringBootTest(classes = {Application.class, Service.class},
            properties = "spring.boot.enableautoconfiguration=false")
    static class Slice {
    }

    @SpringBootTest(classes = {Imported.class, Service.class},
            properties = {"leasehold.url=memory:", "leasehold.namespace=own"})
    static class Configured {
    }

    @SpringBootTest(classes = {Application.class, Service.class})
    static class Excluded {
    }

    @SpringBootTest(classes = {Service.class, TransactionTest.Database.class})
    @Transactional
    static class RolledBack {
        void test() {
        }
    }

    @Test
    void aTestsOwnTransactionRefusesAndKeepsNothing() throws Exception {
        TestContextManager manager = new TestContextManager(RolledBack.class);
        RolledBack test = new RolledBack();
        Method method = RolledBack.class.getDeclaredMethod("test");
        manager.beforeTestMethod(test, method);
        try {
            assertThat(TestTransaction.isActive()).isTrue();
            ApplicationContext context = manager.getTestContext().getApplicationContext();
            Service service = context.getBean(Service.class);
            assertThat(service.once()).isEqualTo(service.once());
            service.job();
            assertThat(context.getBean(Leasehold.class).inspect(service.get()).holders()).isEmpty();
        } finally {
            manager.afterTestMethod(test, method, null);
            manager.getTestContext().markApplicationContextDirty(HierarchyMode.EXHAUSTIVE);
        }
    }

    private static void with(Class<?> test, Consumer<ApplicationContext> check) {
        TestContext context = new TestContextManager(test).getTestContext();
        try {
            check.accept(context.getApplicationContext());
        } finally {
            context.markApplicationContextDirty(HierarchyMode.EXHAUSTIVE);
        }
    }

    @Test
    void allAnnotationsWorkWithoutAutoConfiguration() {
        for (Class<?> test : new Class<?>[] {Classes.class, Slice.class}) {
            with(test, context -> {
                Service service = context.getBean(Service.class);
                assertThat(service.get()).isEqualTo("locked");
                assertThat(service.once()).isEqualTo(service.once());
                service.job();
                assertThat(context.getBean(Leasehold.class).store()).startsWith("memory");
            });
        }
    }

    @Test
    void aResetOfTheBeanReachesTheAnnotations() {
        for (Class<?> test : new Class<?>[] {Classes.class, Slice.class}) {
            with(test, context -> {
                Service service = context.getBean(Service.class);
                String first = service.once();
                context.getBean(Leasehold.class).reset();
                assertThat(service.once()).isNotEqualTo(first);
            });
        }
    }

    @Test
    void anImportedAutoConfigurationUsesTheProperties() {
        with(Configured.class, context -> {
            assertThat(context.getBean(Supplier.class).get()).isEqualTo("locked");
            assertThat(context.getBean(Leasehold.class).namespace()).isEqualTo("own");
        });
    }

    @Test
    void anApplicationThatExcludesTheStarterGetsNothing() {
        with(Excluded.class, context -> assertThat(context.getBeanNamesForType(LockedAdvisor.class)).isEmpty());
    }

    @Test
    void aUnitTestSuppliesARun() throws Exception {
        assertThatThrownBy(new Service()::job).hasMessageContaining("CurrentJob.callWith");
        assertThatThrownBy(new Service()::get).hasMessageContaining("CurrentLease.callWith");
        List<String> names = new ArrayList<>();
        client.job("supplied").run(run -> CurrentJob.callWith(run, () -> {
            new Service().job();
            return names.add(new Service().get());
        }));
        assertThat(names).containsExactly("supplied");
    }
}
