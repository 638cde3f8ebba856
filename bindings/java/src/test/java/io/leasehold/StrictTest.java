package io.leasehold;

import static io.leasehold.support.Refusals.assertRefused;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.support.Child;
import io.leasehold.support.Ledger;
import io.leasehold.support.Warnings;
import io.leasehold.support.WithClients;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** With {@code strict}, a mistake stops the work or its commit, and never causes a repeat. */
class StrictTest extends WithClients {
    private Leasehold strict;

    /** Prints what a mistaken variable does to a client that follows the environment, and to one that does not. */
    public static void main(String[] args) throws Exception {
        System.setProperty("LEASEHOLD_TIMEOUT", "5s");
        for (Leasehold.Builder builder : List.of(Leasehold.builder(), Leasehold.builder().strict(false))) {
            try (Leasehold own = builder.url("memory:").connect()) {
                System.out.println(own.idempotent("pay:1").run(lease -> "paid"));
            } catch (ConfigException refusal) {
                System.out.println("refused " + refusal.code());
            }
        }
    }

    @BeforeEach
    void connectStrictly() {
        strict = Leasehold.builder().url(url).strict(true).connect();
    }

    @AfterEach
    void disconnectStrictly() {
        strict.close();
    }

    @Test
    void theVariableAppliesUnlessTheBuilderDecides() throws Exception {
        List<String> command = Child.jvmCommand(List.of(), StrictTest.class);
        try (Child child = new Child(directory, Map.of("LEASEHOLD_STRICT", "1"), command)) {
            assertThat(child.succeed()).containsSubsequence("refused LH0588", "paid");
        }
    }

    @Test
    void aResultThatCannotBeStoredRollsBackOnlyWithDb() throws Exception {
        Warnings warnings = new Warnings("strict-mail");
        assertThat(strict.idempotent("strict-mail").run(lease -> "\ud800")).isEqualTo("\ud800");
        assertThat(warnings.contain("LH0521")).isTrue();
        assertThatThrownBy(() -> other.idempotent("strict-mail").run(lease -> "again"))
                .isInstanceOf(ResultUnavailableException.class);

        try (Ledger ledger = new Ledger("sqlite")) {
            DatabaseCall payment = strict.idempotent("pay:1").in(ledger.source());
            assertRefused("LH0521", () -> payment.run((lease, connection) -> Ledger.book(connection) + "\ud800"));
            assertThat(ledger.effects()).isZero();
            assertThat(payment.run((lease, connection) -> "paid")).isEqualTo("paid");
        }
    }

    @Test
    void theResultOfAnInnerCallStopsTheOuterCommitAlthoughItsErrorIsCaught() throws Exception {
        try (Ledger ledger = new Ledger("sqlite"); Ledger elsewhere = new Ledger("sqlite")) {
            DatabaseCall inner = strict.idempotent("inner").in(elsewhere.source());
            assertRefused("LH0522", () -> strict.idempotent("outer").in(ledger.source()).run((lease, connection) -> {
                assertRefused("LH0522", () -> inner.run((innerLease, second) -> "x".repeat(70_000)));
                return Ledger.book(connection);
            }));
            assertThat(ledger.effects()).isZero();
        }
    }

    @Test
    void aWarningInsideAJobWithoutDbStaysOne() throws Exception {
        Warnings warnings = new Warnings("strict-job");
        JobResult<String> result = strict.job("strict-job").run(run -> {
            run.lease().release();
            return "sent";
        });
        assertThat(result).isEqualTo(new JobResult.Ran<>("sent"));
        assertThat(warnings.contain("LH0582")).isTrue();
    }
}
