package io.leasehold.spring;

import io.leasehold.support.WithClients;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.autoconfigure.aop.AopAutoConfiguration;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.util.ClassUtils;

/** Starts applications with the starter. The two clients of the base class stand for other nodes. */
@ExtendWith(OutputCaptureExtension.class)
abstract class WithContext extends WithClients {
    static ApplicationContextRunner unconfigured() {
        // The tests have ShedLock on their class path, whose provider does not start on Redis without this.
        return new ApplicationContextRunner().withPropertyValues("leasehold.shedlock.no-old-provider=true")
                .withConfiguration(AutoConfigurations.of(LeaseholdAutoConfiguration.class, AopAutoConfiguration.class));
    }

    /** An application on this test's SQLite store. */
    ApplicationContextRunner application(Class<?>... beans) {
        return unconfigured().withPropertyValues("leasehold.url=" + url).withUserConfiguration(beans);
    }

    /** Returns an auto-configuration by its names in Spring Boot 4 and 3, below {@code org.springframework.boot}. */
    static AutoConfigurations boot(String name, String oldName) {
        String base = "org.springframework.boot.";
        return AutoConfigurations.of(
                ClassUtils.resolveClassName(base + (ClassUtils.isPresent(base + name, null) ? name : oldName), null));
    }

    /** Returns all that a failed start would print, or empty text if the application starts. */
    static String failureOf(ApplicationContextRunner application) {
        AtomicReference<Throwable> failure = new AtomicReference<>();
        application.run(context -> failure.set(context.getStartupFailure()));
        StringWriter text = new StringWriter();
        if (failure.get() != null) {
            failure.get().printStackTrace(new PrintWriter(text));
        }
        return text.toString();
    }
}
