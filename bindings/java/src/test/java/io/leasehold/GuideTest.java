package io.leasehold;

import static org.assertj.core.api.Assertions.assertThat;

import io.leasehold.support.Await;
import io.leasehold.support.Child;
import io.leasehold.support.Environment;
import io.leasehold.support.RedisServer;
import java.io.Writer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Builds the manual's samples in a Maven project outside the checkout, and runs them from the installed jar. */
class GuideTest {
    private static final String POM = """
            <project>
              <modelVersion>4.0.0</modelVersion>
              <groupId>example</groupId><artifactId>shop</artifactId><version>1</version>
              <properties><maven.compiler.release>25</maven.compiler.release></properties>
              <dependencies>%s</dependencies>
              <build><plugins>
                <plugin><artifactId>maven-resources-plugin</artifactId><version>3.5.0</version></plugin>
                <plugin>
                  <artifactId>maven-compiler-plugin</artifactId><version>3.16.0</version>
                  <configuration><compilerArgs><arg>-Xlint:all</arg><arg>-Werror</arg></compilerArgs></configuration>
                </plugin>
              </plugins></build>
            </project>
            """;
    private static final String FRAGMENTS = """
            import io.leasehold.*;
            import java.nio.file.*;
            import java.sql.*;
            import java.time.*;
            import java.util.*;
            import java.util.concurrent.*;
            import java.util.concurrent.locks.*;
            import java.util.function.*;
            import javax.sql.DataSource;

            public class Fragments {
                // A sample may declare a client of its own, which hides this one.
                static final Leasehold client = Leasehold.connect("sqlite:locks.db");

                public static void main(String[] args) throws InterruptedException {
                    { %s }
                }
            }
            """;
    private static final Map<String, String> STRICT = Map.of("LEASEHOLD_STRICT", "1");
    private static final String GUIDE = "docs/guide/java.md";

    @Test
    void theSamplesRun(@TempDir Path project) throws Exception {
        List<String> samples = samples();
        Path sources = Files.createDirectories(project.resolve("src/main/java"));
        Files.writeString(project.resolve("pom.xml"), POM.formatted(blocks(GUIDE, "xml").get(0)));
        Files.writeString(sources.resolve("Stock.java"), take(samples, "public class Stock"));
        Files.writeString(sources.resolve("Ship.java"), take(samples, "public class Ship"));
        take(samples, "REDIS_PASSWORD"); // This is an expression, and has a test of its own.
        take(samples, "class NewsletterTest"); // The starter's NewProjectTest runs it with JUnit.
        Files.writeString(sources.resolve("Fragments.java"), FRAGMENTS.formatted(String.join("} {", samples)));
        Child.maven(project, "compile");

        String classPath = "target/classes:" + jar();
        assertThat(run(project, Child.java(List.of("-cp", classPath, "Fragments"))))
                .doesNotContain("WARNING", "stopping")
                .contains("importing under import", "importing on ", "reindexing customers", "account:42=", "charging",
                        "writing", "built report.pdf", "leading", "led by 10.0.0.7:80", "next export at", "shipping",
                        "resizing with the lock", "resizing with token", "same receipt: true")
                .containsOnlyOnce(blocks(GUIDE, "text").get(0));
        assertThat(run(project, Child.java(List.of("-cp", classPath, "Ship")))).isEqualTo("shipping\n");
        checkTheStock(project, Child.java(List.of("-cp", classPath, "Stock")));
    }

    @Test
    void theFirstProgramLocksOnARedisWithAPassword(@TempDir Path directory) throws Exception {
        List<String> samples = new ArrayList<>(blocks(GUIDE, "java"));
        String program = take(samples, "public class Ship")
                .replace("Leasehold.connect()", take(samples, "REDIS_PASSWORD"));
        List<String> command = Child.java(List.of("-cp", jar().toString(), "Ship.java"));
        try (RedisServer redis = new RedisServer(directory, "--requirepass", "p@ss/word");
                Leasehold other = Leasehold.builder().url(redis.url()).password("p@ss/word").connect()) {
            Files.writeString(directory.resolve("Ship.java"), program.replace("redis://redis-1:6379", redis.url()));
            try (Child ship = new Child(directory, Map.of("REDIS_PASSWORD", "p@ss/word"), command)) {
                ship.awaitOutput("shipping");
                assertThat(other.lock("order:17").tryAcquire()).isEmpty();
                assertThat(ship.succeed()).isEqualTo("shipping\n");
            }
            try (Child refused = new Child(directory, Map.of("REDIS_PASSWORD", "wrong"), command)) {
                assertThat(refused.awaitExit()).isNotZero();
                assertThat(refused.output()).contains("StoreException").doesNotContain("shipping");
            }
        }
    }

    /** Returns the Java of every page, except for Spring's, which the starter's tests run. */
    private static List<String> samples() throws Exception {
        List<String> pages = new ArrayList<>(
                List.of("README.md", "bindings/java/src/test/resources/samples.md"));
        try (Stream<Path> files = Files.walk(Environment.root().resolve("docs"))) {
            files.map(Path::toString).filter(file -> file.endsWith(".md")).sorted().forEach(pages::add);
        }
        List<String> samples = new ArrayList<>();
        for (String page : pages) {
            samples.addAll(blocks(page, "java"));
        }
        samples.removeIf(sample -> sample.startsWith("@"));
        return samples;
    }

    /** Removes the first sample that has this text, and returns it. */
    private static String take(List<String> samples, String text) {
        String sample = samples.stream().filter(candidate -> candidate.contains(text)).findFirst().orElseThrow();
        samples.remove(sample);
        return sample;
    }

    private static String version() {
        return Native.invoke(Native::version, Native.NO_HANDLE).text();
    }

    private static Path jar() {
        return Environment.mavenRepository().resolve("io/leasehold/leasehold/" + version())
                .resolve("leasehold-" + version() + ".jar");
    }

    /** Takes the example through its error, its success and its loss. */
    private static void checkTheStock(Path project, List<String> command) throws Exception {
        Path file = project.resolve("stock.txt");
        assertThat(run(project, command)).startsWith("cannot update the stock");
        Files.writeString(file, "10\n");
        assertThat(run(project, command)).isEqualTo("7 left\n");
        assertThat(file).hasContent("7");

        // A pipe keeps the work waiting in its read until the lease is broken.
        Files.delete(file);
        run(project, List.of("mkfifo", file.toString()));
        try (Leasehold operator = Leasehold.connect("sqlite:" + project.resolve("locks.db"));
                Child child = new Child(project, STRICT, command)) {
            Await.until(() -> !operator.inspect("stock").holders().isEmpty());
            try (Writer pipe = Files.newBufferedWriter(file)) {
                operator.breakLeaseNow("stock", operator.inspect("stock").holders().get(0).token());
                Files.delete(file);
                pipe.write("10");
            }
            assertThat(child.succeed()).contains("the lock was lost").doesNotContain("7 left");
        }
    }

    private static String run(Path project, List<String> command) throws Exception {
        try (Child child = new Child(project, STRICT, command)) {
            return child.succeed();
        }
    }

    @Test
    void theJarTheGuideAndTheCommandHaveOneVersion(@TempDir Path directory) throws Exception {
        String version = version();
        assertThat(blocks(GUIDE, "xml").get(0)).contains("<version>" + version + "</version>");
        assertThat(blocks(GUIDE, "console").get(0)).contains("/" + version + "/leasehold-" + version + ".jar");
        try (Child command = Child.cli(directory, "--version")) {
            assertThat(command.succeed()).contains(version);
        }
    }

    /** Loading also compares the library's version with the jar's. */
    @BeforeAll
    static void load() {
        NativeLibrary.load();
    }

    private static List<String> blocks(String page, String language) throws Exception {
        String guide = Files.readString(Environment.root().resolve(page));
        return Pattern.compile("(?s)```" + language + "\n(.*?)```").matcher(guide).results()
                .map(block -> block.group(1)).toList();
    }
}
