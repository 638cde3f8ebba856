package reactive;

import static org.assertj.core.api.Assertions.assertThat;

import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.jdbc.test.autoconfigure.JdbcTest;
import org.springframework.context.annotation.Import;

/** A slice locks, although its database is H2 and the properties say {@code leasehold.store=datasource}. */
@JdbcTest
@Import(Counter.class)
class SliceTest {
    @Test
    void theMethodHasItsLease(@Autowired Counter counter) {
        assertThat(counter.lockName()).isEqualTo("counter");
    }
}
