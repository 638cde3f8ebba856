package io.leasehold;

import static io.leasehold.support.Await.inThread;
import static io.leasehold.support.Await.result;
import static io.leasehold.support.Environment.newName;
import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.leasehold.support.Database;
import java.sql.Connection;
import java.sql.Statement;
import java.util.concurrent.Future;
import java.util.concurrent.TimeoutException;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

class FenceTest {
    @ParameterizedTest
    @MethodSource("io.leasehold.support.Database#all")
    void passesTheHighestTokenInATransaction(Database database) throws Exception {
        String resource = newName() + "订单'";
        try (Connection first = database.connect(); Connection second = database.connect();
                Statement statement = first.createStatement()) {
            boolean isPostgres = database.jdbcUrl().startsWith("jdbc:postgresql");
            statement.execute(Fence.table(isPostgres ? Fence.Dialect.POSTGRES : Fence.Dialect.MYSQL));
            assertThat(assertThrows(IllegalStateException.class, () -> Fence.fence(first, resource, 99)))
                    .hasMessageContaining("autocommit");
            first.setAutoCommit(false);
            second.setAutoCommit(false);
            assertThrows(IllegalArgumentException.class, () -> Fence.fence(first, resource, 0));
            for (long token : new long[] {9, 9}) {
                Fence.fence(first, resource, token);
                first.commit();
            }

            Fence.fence(first, resource, 10);
            Future<StaleTokenException> stale =
                    inThread(() -> assertThrows(StaleTokenException.class, () -> Fence.fence(second, resource, 9)));
            assertThrows(TimeoutException.class, () -> stale.get(200, MILLISECONDS));
            first.commit();
            assertThat(result(stale).code()).isEqualTo("LH0061");
            second.rollback();

            Fence.fence(first, resource, 11);
            first.rollback();
            Fence.fence(second, resource, 10);
        }
    }
}
