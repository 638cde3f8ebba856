package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.ConfigException;
import io.leasehold.Leasehold;
import io.leasehold.support.Await;
import java.util.concurrent.Future;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.context.annotation.Bean;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

/** The client outlasts a scheduler that was created before it, and that Spring would therefore destroy after it. */
class ShutdownTest extends WithContext {
    static class Scheduling {
        @Bean
        ThreadPoolTaskScheduler scheduler() {
            ThreadPoolTaskScheduler scheduler = new ThreadPoolTaskScheduler();
            scheduler.setWaitForTasksToCompleteOnShutdown(true);
            scheduler.setAwaitTerminationSeconds(60);
            return scheduler;
        }
    }

    static class OwnClient {
        @Bean
        Leasehold own(@Value("${leasehold.url}") String url) {
            return Leasehold.connect(url);
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aTaskCanLockWhileItsSchedulerIsDestroyed(boolean hasOwnClient) {
        (hasOwnClient ? application(Scheduling.class, OwnClient.class) : application(Scheduling.class)).run(context -> {
            Leasehold bean = context.getBean(Leasehold.class);
            ThreadPoolTaskScheduler scheduler = context.getBean(ThreadPoolTaskScheduler.class);
            Future<Long> task = scheduler.submit(() -> {
                Await.until(scheduler.getScheduledExecutor()::isShutdown);
                try (var lease = bean.lock("last").acquire()) {
                    return lease.check();
                }
            });
            context.close();
            assertThat(Await.result(task)).isPositive();
            assertThatThrownBy(() -> bean.inspect("last")).isInstanceOf(ConfigException.class);
        });
    }
}
