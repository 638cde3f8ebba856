package io.leasehold;

import static org.assertj.core.api.Assertions.assertThat;

import io.leasehold.support.Environment;
import io.leasehold.support.ReleasedApi;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Set;
import org.junit.jupiter.api.Test;

/** Every released class and signature remains. If this fails, restore the API; do not edit the pin. */
class ReleasedApiTest {
    @Test
    void theReleasedApiRemains() throws Exception {
        Path classes = Path.of(Leasehold.class.getProtectionDomain().getCodeSource().getLocation().toURI());
        Set<String> current = ReleasedApi.facts(classes);
        List<String> released =
            Files.readAllLines(Environment.root().resolve("bindings/java/src/test/resources/released-api.txt"));
        assertThat(released).isNotEmpty().filteredOn(fact -> !current.contains(fact)).as("no longer true").isEmpty();
    }
}
