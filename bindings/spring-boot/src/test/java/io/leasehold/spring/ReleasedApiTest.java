package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;

import io.leasehold.support.Environment;
import io.leasehold.support.ReleasedApi;
import java.io.IOException;
import java.net.URISyntaxException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;

/** Every released class, signature and property remains. If this fails, restore the API; do not edit the pin. */
class ReleasedApiTest {
    /** An object without nested objects. The test class path has no JSON parser that both Spring Boots share. */
    private static final Pattern OBJECT = Pattern.compile("\\{(?:\"(?:[^\"\\\\]++|\\\\.)*+\"|[^{}\"])*+}");

    /** Prints the properties of the starter on the class path. */
    public static void main(String[] args) throws Exception {
        properties().forEach(System.out::println);
    }

    @Test
    void theReleasedApiRemains() throws Exception {
        assertRemain("released-api.txt", ReleasedApi.facts(classes()));
    }

    @Test
    void theReleasedPropertiesKeepTheirTypesAndDefaults() throws Exception {
        assertRemain("released-properties.txt", properties());
    }

    private static Path classes() throws URISyntaxException {
        return Path.of(Locked.class.getProtectionDomain().getCodeSource().getLocation().toURI());
    }

    /** Reads the metadata that Spring Boot generates from the properties. */
    private static Set<String> properties() throws IOException, URISyntaxException {
        String metadata = Files.readString(classes().resolve("META-INF/spring-configuration-metadata.json"));
        Set<String> facts = new TreeSet<>();
        Matcher objects = OBJECT.matcher(metadata.substring(metadata.indexOf("\"properties\"")));
        while (objects.find()) {
            String property = objects.group();
            for (String name : field(property, "name")) {
                field(property, "type").forEach(type -> facts.add(name + " is a " + type));
                field(property, "defaultValue").forEach(value -> facts.add(name + " defaults to " + value));
            }
        }
        return facts;
    }

    /** Returns the value of a field, if the object has it. */
    private static List<String> field(String object, String key) {
        Matcher values = Pattern.compile("\"" + key + "\":\\s*\"?([^\",\\s]+)").matcher(object);
        return values.results().map(value -> value.group(1)).toList();
    }

    private static void assertRemain(String file, Set<String> current) throws IOException {
        List<String> released =
            Files.readAllLines(Environment.root().resolve("bindings/spring-boot/src/test/resources").resolve(file));
        assertThat(released).isNotEmpty().filteredOn(fact -> !current.contains(fact)).as("no longer true").isEmpty();
    }
}
