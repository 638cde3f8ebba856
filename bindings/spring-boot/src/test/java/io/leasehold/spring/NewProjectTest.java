package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;

import io.leasehold.support.Child;
import io.leasehold.support.Database;
import io.leasehold.support.Environment;
import io.leasehold.support.Ledger;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.Statement;
import java.util.List;
import java.util.UUID;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.boot.SpringBootVersion;

/** Builds the guide's deposits in a new Spring Boot project, and runs the manual's tests of them on PostgreSQL. */
class NewProjectTest {
    private static final String GUIDE = "docs/guide/java-spring.md";
    private static final boolean IS_BOOT_3 = SpringBootVersion.getVersion().startsWith("3.");
    private static final String POM = """
            <project>
              <modelVersion>4.0.0</modelVersion>
              <parent>
                <groupId>org.springframework.boot</groupId><artifactId>spring-boot-starter-parent</artifactId>
                <version>%s</version><relativePath/>
              </parent>
              <groupId>example</groupId><artifactId>shop</artifactId><version>1</version>
              <properties>
                <java.version>25</java.version>
                <argLine>--enable-native-access=ALL-UNNAMED -XX:TieredStopAtLevel=1 -XX:+UseSerialGC</argLine>
              </properties>
              <dependencies>%s</dependencies>
            </project>
            """;
    private static final String IMPORTS = """
            package shop;
            import io.leasehold.spring.*;
            import jakarta.persistence.*;
            import java.util.stream.*;
            import org.springframework.beans.factory.annotation.Autowired;
            import org.springframework.boot.autoconfigure.SpringBootApplication;
            import org.springframework.context.annotation.Import;
            import org.springframework.data.jpa.repository.*;
            import org.springframework.stereotype.Service;
            import org.springframework.transaction.annotation.Transactional;
            """;
    private static final String TEST_IMPORTS = """
            import static org.junit.jupiter.api.Assertions.*;
            import io.leasehold.JobResult;
            import io.leasehold.Leasehold;
            import org.junit.jupiter.api.*;
            import org.springframework.boot.test.context.SpringBootTest;
            import org.springframework.boot.%s.DataJpaTest;
            import org.springframework.boot.%s.AutoConfigureTestDatabase;
            """.formatted(IS_BOOT_3 ? "test.autoconfigure.orm.jpa" : "data.jpa.test.autoconfigure",
            IS_BOOT_3 ? "test.autoconfigure.jdbc" : "jdbc.test.autoconfigure");

    @TempDir
    Path project;

    @Test
    void theGuidesTestsPass() throws Exception {
        write("pom.xml", POM.formatted(SpringBootVersion.getVersion(), dependencies()));
        for (String type : sample(GUIDE, "@Entity").split("(?<=\n})\n")) {
            writeClass("main", IMPORTS + type);
        }
        writeClass("main", IMPORTS + "@SpringBootApplication public class Shop { }");
        writeClass("test", IMPORTS + TEST_IMPORTS + sample(GUIDE, "@SpringBootTest"));
        writeClass("test", IMPORTS + TEST_IMPORTS + sample("docs/reference/spring.md", "@DataJpaTest"));
        writeClass("test", IMPORTS + TEST_IMPORTS + sample("docs/guide/java.md", "class NewsletterTest"));
        writeMigrations();

        Database server = Database.of(URI.create(Environment.url("postgres")));
        String schema = "shop_" + UUID.randomUUID().toString().replace("-", "");
        write("src/main/resources/application.properties", String.join("\n",
                GuideTest.blocks(GUIDE, "properties").get(0), "spring.datasource.url=" + server.jdbcUrl(),
                "spring.datasource.username=" + server.user(), "spring.datasource.password=" + server.password(),
                "spring.datasource.hikari.schema=" + schema, "spring.flyway.schemas=" + schema));
        try (Connection connection = server.connect(); Statement statement = connection.createStatement()) {
            try {
                Child.maven(project, "test");
                assertThat(Ledger.number(connection, "SELECT sum(cents) FROM " + schema + ".account")).isEqualTo(500);
                assertThat(project.resolve("target/surefire-reports/shop.DepositsSliceTest.txt")).content()
                        .contains("Tests run: 1, Failures: 0, Errors: 0, Skipped: 0");
                assertThat(project.resolve("target/surefire-reports/shop.NewsletterTest.txt")).content()
                        .contains("Tests run: 2, Failures: 0, Errors: 0, Skipped: 0");
            } finally {
                statement.execute("DROP SCHEMA IF EXISTS " + schema + " CASCADE");
            }
        }
    }

    private static String dependencies() throws Exception {
        String starter = "org.springframework.boot:spring-boot-starter-";
        List<String> names = List.of(starter + "data-jpa", starter + (IS_BOOT_3 ? "test" : "data-jpa-test"),
                starter + (IS_BOOT_3 ? "json" : "jackson"), starter + (IS_BOOT_3 ? "jdbc" : "flyway"),
                "org.flywaydb:flyway-database-postgresql", "org.postgresql:postgresql");
        return GuideTest.blocks(GUIDE, "xml").get(0) + names.stream().map(name -> "<dependency><groupId>"
                + name.replace(":", "</groupId><artifactId>") + "</artifactId></dependency>")
                .collect(Collectors.joining());
    }

    private void writeMigrations() throws Exception {
        String folder = "src/main/resources/db/migration/";
        write(folder + "V1__account.sql", "CREATE TABLE account (id bigserial PRIMARY KEY, cents bigint NOT NULL)");
        for (String command : GuideTest.blocks(GUIDE, "console").get(0).split("\n")) {
            String[] sides = command.substring("leasehold ".length()).split(" > ");
            try (Child printer = Child.cli(project, sides[0].split(" "))) {
                write(folder + sides[1], printer.succeed());
            }
        }
    }

    private static String sample(String page, String start) throws Exception {
        return GuideTest.blocks(page, "java").stream().filter(block -> block.startsWith(start)).findFirst()
                .orElseThrow();
    }

    private void writeClass(String sourceSet, String source) throws Exception {
        String name = Pattern.compile("(?:class|interface) (\\w+)").matcher(source).results().findFirst().orElseThrow()
                .group(1);
        write("src/" + sourceSet + "/java/shop/" + name + ".java", source);
    }

    private void write(String path, String text) throws Exception {
        Files.createDirectories(project.resolve(path).getParent());
        Files.writeString(project.resolve(path), text);
    }
}
