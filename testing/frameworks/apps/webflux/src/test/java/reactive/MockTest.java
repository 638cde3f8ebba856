package reactive;

import static org.assertj.core.api.Assertions.assertThat;
import static org.mockito.Mockito.verifyNoInteractions;

import io.leasehold.Leasehold;
import io.micrometer.core.instrument.binder.MeterBinder;
import io.micrometer.core.instrument.simple.SimpleMeterRegistry;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.test.context.bean.override.mockito.MockitoBean;

/** The application starts with a mocked client, which the starter's own beans leave alone. */
@SpringBootTest
class MockTest {
    @MockitoBean
    private Leasehold client;

    @Test
    void theMethodHasItsLease(@Autowired Counter counter, @Autowired MeterBinder metrics) {
        metrics.bindTo(new SimpleMeterRegistry());
        assertThat(counter.lockName()).isEqualTo("counter");
        verifyNoInteractions(client);
    }
}
