package io.leasehold;

import static io.leasehold.support.Refusals.assertRefused;
import static io.leasehold.support.Refusals.never;
import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.leasehold.support.Ledger;
import io.leasehold.support.WithClients;
import java.sql.Connection;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.postgresql.ds.PGSimpleDataSource;

/** Keys and fingerprints that different requests share. */
class IdempotentMistakesTest extends WithClients {
    @ParameterizedTest
    @ValueSource(strings = {"pay:null", "pay:"})
    void anAbsentPartIsRefusedUnlessTheKeyIsVerbatim(String key) throws Exception {
        IdempotentCall call = client.idempotent(key);
        assertRefused("LH0501", () -> call.run(lease -> never()))
                .hasMessageContainingAll("IdempotentMistakesTest", "verbatim");
        assertRefused("LH0501", () -> call.runAsync(lease -> never()));
        try (Ledger ledger = new Ledger("sqlite")) {
            assertRefused("LH0501", () -> call.in(ledger.source()).run((lease, connection) -> never()));
        }
        assertThat(call.verbatim().run(lease -> "paid")).isEqualTo("paid");
        assertThat(client.idempotent("pay:annulled").run(lease -> "paid")).isEqualTo("paid");

        Job job = client.job("import").key(key);
        assertRefused("LH0501", () -> job.run(run -> never()));
        assertThat(job.verbatim().run(run -> "imported")).isEqualTo(new JobResult.Ran<>("imported"));
    }

    @Test
    void anAbsentFingerprintIsAValueOfItsOwn() throws Exception {
        IdempotentCall absent = client.idempotent("absent");
        absent.fingerprint(null).run(lease -> "paid");
        for (String content : List.of("49.90", "null", "")) {
            assertThrows(FingerprintMismatchException.class, () -> absent.fingerprint(content).run(lease -> never()));
        }
        assertThat(absent.fingerprint(null).run(lease -> never())).isEqualTo("paid");
        assertThat(absent.run(lease -> never())).isEqualTo("paid");

        IdempotentCall present = client.idempotent("present");
        present.fingerprint("49.90").run(lease -> "paid");
        assertThrows(FingerprintMismatchException.class, () -> present.fingerprint(null).run(lease -> never()));
    }

    @Test
    void aPeriodWithoutAUnitIsRefused() {
        assertThrows(ConfigException.class, () -> client.job("report").period("3600").run(run -> never()));
    }

    @Test
    void aTenantDoesNotGetAnothersResultFromASharedTable() throws Exception {
        try (Ledger shared = new Ledger("postgres"); Ledger first = new Ledger("postgres");
                Ledger second = new Ledger("postgres"); Leasehold elsewhere = Leasehold.connect("memory:")) {
            DataSource firstTenant = sharingTables(first, shared);
            DataSource secondTenant = sharingTables(second, shared);
            String receipt = client.idempotent("pay:17").in(firstTenant).run(IdempotentMistakesTest::book);
            for (Leasehold process : List.of(other, elsewhere)) {
                DatabaseCall call = process.idempotent("pay:17").in(secondTenant);
                assertRefused("LH0507", () -> call.run((lease, connection) -> never()))
                        .hasMessageNotContaining(receipt);
            }
            assertThat(other.idempotent("pay:17").in(firstTenant).run((lease, connection) -> never()))
                    .isEqualTo(receipt);
            assertThat(List.of(first.effects(), second.effects())).containsExactly(1L, 0L);
        }
    }

    private static String book(Lease lease, Connection connection) throws Exception {
        return Ledger.book(connection);
    }

    private static DataSource sharingTables(Ledger tenant, Ledger shared) throws Exception {
        tenant.execute("DROP TABLE leasehold_done, leasehold_fence");
        PGSimpleDataSource source = (PGSimpleDataSource) tenant.source();
        String common = ((PGSimpleDataSource) shared.source()).getCurrentSchema();
        source.setCurrentSchema(source.getCurrentSchema() + "," + common);
        return source;
    }
}
