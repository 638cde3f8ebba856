package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.BusyException;
import io.leasehold.Lease;
import io.leasehold.Leasehold;
import io.leasehold.support.Await;
import io.leasehold.support.Environment;
import io.leasehold.support.Ports;
import java.net.URI;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import javax.sql.DataSource;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.Test;
import org.springframework.beans.BeanUtils;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.context.ApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.test.util.ReflectionTestUtils;
import reactor.core.publisher.Mono;

/** Compiles the manual's samples for Spring, and runs them on PostgreSQL. */
class GuideTest extends WithLedger {
    private static final String HEADER = """
            package shop;
            import static org.junit.jupiter.api.Assertions.assertEquals;
            import io.leasehold.*;
            import io.leasehold.spring.*;
            import jakarta.persistence.*;
            import java.time.Duration;
            import java.util.*;
            import java.util.function.*;
            import org.junit.jupiter.api.Test;
            import org.springframework.beans.factory.annotation.Autowired;
            import org.springframework.boot.test.context.SpringBootTest;
            import org.springframework.jdbc.core.JdbcTemplate;
            import org.springframework.scheduling.annotation.Scheduled;
            import org.springframework.stereotype.Service;
            import org.springframework.transaction.PlatformTransactionManager;
            import org.springframework.transaction.annotation.Transactional;
            import reactor.core.publisher.*;
            """;
    private static final String STRICT = "leasehold.strict=true";
    private static final String GUIDE = "docs/guide/java-spring.md";

    static List<String> blocks(String page, String language) throws Exception {
        String guide = Files.readString(Environment.root().resolve(page));
        return Pattern.compile("(?s)```" + language + "\n(.*?)```").matcher(guide).results()
                .map(block -> block.group(1)).toList();
    }

    /** Returns the beans and tests of every page. The jar's tests run the samples that need no Spring. */
    private static List<String> samples() throws Exception {
        List<String> samples = new ArrayList<>(blocks("bindings/spring-boot/src/test/resources/samples.md", "java"));
        try (Stream<Path> files = Files.walk(Environment.root().resolve("docs"))) {
            for (Path page : files.filter(file -> file.toString().endsWith(".md")).toList()) {
                blocks(page.toString(), "java").stream().filter(sample -> sample.startsWith("@Service"))
                        .forEach(samples::add);
            }
        }
        return samples;
    }

    @Test
    void theSamplesRun(CapturedOutput output) throws Exception {
        List<String> arguments = new ArrayList<>(
                List.of("-parameters", "-proc:none", "-Xlint:all,-path", "-Werror", "-d", directory.toString()));
        List<String> names = new ArrayList<>();
        for (String sample : samples()) {
            String name = Pattern.compile("class (\\w+)").matcher(sample).results().findFirst().orElseThrow().group(1);
            names.add(name);
            arguments.add(Files.writeString(directory.resolve(name + ".java"), HEADER + sample).toString());
        }
        assertThat(names).as("the samples that are run below").containsExactlyInAnyOrder("Orders", "FencedOrders",
                "Prices", "Thumbnails", "Cleanup", "Payments", "Wallets", "WalletsTest", "Refunds", "Retries");
        assertThat(ToolProvider.getSystemJavaCompiler().run(null, null, null, arguments.toArray(String[]::new)))
                .isZero();

        URI store = URI.create(Environment.url("postgres"));
        String schema = "guide_" + UUID.randomUUID().toString().replace("-", "");
        // The job reads the store as soon as the application has started.
        StoreTest.withDataSource(store).withPropertyValues("leasehold.store=datasource").run(
                context -> new JdbcTemplate(context.getBean(DataSource.class)).execute("CREATE SCHEMA " + schema));
        try (URLClassLoader loader = new URLClassLoader(new URL[] {directory.toUri().toURL()})) {
            Class<?>[] beans = {loader.loadClass("shop.Orders"), loader.loadClass("shop.Prices"),
                loader.loadClass("shop.Payments"), loader.loadClass("shop.Cleanup"),
                loader.loadClass("shop.FencedOrders"), LockedJobTest.Scheduling.class};
            StoreTest.withDataSource(store).withClassLoader(loader).withUserConfiguration(beans)
                    .withPropertyValues(blocks(GUIDE, "properties").get(0).split("\n"))
                    .withPropertyValues("spring.datasource.hikari.schema=" + schema, STRICT)
                    .withConfiguration(boot("jdbc.autoconfigure.JdbcTemplateAutoConfiguration",
                            "autoconfigure.jdbc.JdbcTemplateAutoConfiguration"))
                    .withConfiguration(boot("jdbc.autoconfigure.DataSourceTransactionManagerAutoConfiguration",
                            "autoconfigure.jdbc.DataSourceTransactionManagerAutoConfiguration"))
                    .withConfiguration(boot("transaction.autoconfigure.TransactionAutoConfiguration",
                            "autoconfigure.transaction.TransactionAutoConfiguration"))
                    .run(context -> {
                        JdbcTemplate jdbc = context.getBean(JdbcTemplate.class);
                        jdbc.execute("CREATE TABLE orders AS SELECT 17 AS id, 'new' AS state, 0::bigint AS token");
                        checkShipping(context.getBean(beans[0]), context.getBean(Leasehold.class), jdbc);
                        jdbc.execute("UPDATE orders SET state = 'new'");
                        checkShipping(context.getBean(beans[4]), context.getBean(Leasehold.class), jdbc);
                        assertThat(jdbc.queryForObject("SELECT token FROM orders", Long.class)).isPositive();
                        checkPrices(context.getBean(beans[1]));

                        Object payments = context.getBean(beans[2]);
                        Object receipt = ReflectionTestUtils.invokeMethod(payments, "charge", 17L, 4990L);
                        assertThat(receipt).isEqualTo(ReflectionTestUtils.invokeMethod(payments, "charge", 17L, 4990L));

                        jdbc.execute("UPDATE orders SET state = 'cancelled'");
                        ReflectionTestUtils.invokeMethod(context.getBean(beans[3]), "removeCancelledOrders");
                        assertThat(jdbc.queryForList("SELECT * FROM orders")).isEmpty();
                        assertThat(jdbc.queryForList("SELECT * FROM " + schema + ".leasehold_mark")).isNotEmpty();
                    });
            assertThat(output).contains("The job cleanup fires next at").doesNotContain("WARN");
            checkDeposits(loader);
            checkThumbnails(loader);
            checkRetries(BeanUtils.instantiateClass(loader.loadClass("shop.Retries")));
        }
    }

    /** Another caller takes the lock after the first attempt has read. */
    private void checkRetries(Object retries) throws Exception {
        run("mysql", application(Jdbc.class, AttributesTest.Bank.class).withPropertyValues(STRICT), () -> {
            AttributesTest.Bank bank = context.getBean(AttributesTest.Bank.class);
            AtomicInteger attempts = new AtomicInteger();
            Supplier<Integer> late = () -> transaction.execute(status -> {
                new JdbcTemplate(pool).queryForList("SELECT * FROM effects");
                if (attempts.incrementAndGet() == 1) {
                    CompletableFuture.runAsync(() -> bank.locked("a", () -> { })).join();
                }
                bank.locked("a", () -> { });
                return attempts.get();
            });
            assertThat(ReflectionTestUtils.<Integer>invokeMethod(retries, "onOldSnapshot", late)).isEqualTo(2);
        });
    }

    private void checkThumbnails(ClassLoader loader) throws Exception {
        Class<?> thumbnails = loader.loadClass("shop.Thumbnails");
        Function<ApplicationContext, String> resize =
                started -> ReflectionTestUtils.invokeMethod(started.getBean(thumbnails), "resize", 7L);
        application(thumbnails).withPropertyValues(STRICT).withClassLoader(loader)
                .run(started -> assertThat(resize.apply(started)).startsWith("resized with token "));
        URI stopped = URI.create("postgres://shop:secret@127.0.0.1:" + Ports.reserve() + "/shop");
        StoreTest.withDataSource(stopped).withPropertyValues("leasehold.timeout=100ms").withClassLoader(loader)
                .withUserConfiguration(thumbnails)
                .run(started -> assertThat(resize.apply(started)).isEqualTo("resized without the lock"));
    }

    private void checkDeposits(ClassLoader loader) throws Exception {
        Class<?> wallets = loader.loadClass("shop.Wallets");
        Class<?> refunds = loader.loadClass("shop.Refunds");
        PersistenceManagedTypes entities = PersistenceManagedTypes.of("shop.Wallets$Wallet");
        run("postgres", application(Jpa.class, wallets, refunds).withPropertyValues(STRICT).withClassLoader(loader)
                .withBean(JdbcTemplate.class, () -> new JdbcTemplate(pool))
                .withBean(PersistenceManagedTypes.class, () -> entities), () -> {
                    migrate();
                    runTest(loader.loadClass("shop.WalletsTest"));
                    runTest(loader.loadClass("shop.WalletsTest"));
                    ledger.execute("INSERT INTO wallet (id, cents) VALUES (1, 0)");
                    Function<Long, Long> deposit = payment ->
                            ReflectionTestUtils.invokeMethod(context.getBean(wallets), "deposit", payment, 1L, 10L);
                    assertThat(List.of(7L, 8L, 7L, 9L).stream().map(deposit)).containsExactly(10L, 20L, 10L, 30L);

                    ReflectionTestUtils.invokeMethod(context.getBean(refunds), "refund", 7L, 1L, 10L);
                    ReflectionTestUtils.invokeMethod(context.getBean(refunds), "refund", 7L, 1L, 10L);
                    assertThat(deposit.apply(10L)).isEqualTo(30L);
                });
    }

    /** Replaces Leasehold's tables with those of the guide's migrations. */
    private void migrate() throws Exception {
        ledger.execute("DROP TABLE leasehold_done, leasehold_fence");
        for (String command : blocks(GUIDE, "console").get(0).split("\n")) {
            String[] words = command.substring(0, command.indexOf(" > ")).split(" ");
            words[0] = Environment.executable().toString();
            Process printer = new ProcessBuilder(words).start();
            ledger.execute(new String(printer.getInputStream().readAllBytes(), StandardCharsets.UTF_8));
            assertThat(printer.waitFor()).isZero();
        }
    }

    /** Runs a test as Spring does with {@code @Transactional}, in the context that is running already. */
    private void runTest(Class<?> type) {
        Object test = BeanUtils.instantiateClass(type);
        context.getAutowireCapableBeanFactory().autowireBean(test);
        inTransaction(false, () -> ReflectionTestUtils.invokeMethod(test, "aRepeatBooksNothing"));
    }

    private static void checkShipping(Object orders, Leasehold client, JdbcTemplate jdbc) throws Exception {
        Consumer<Long> ship = id -> ReflectionTestUtils.invokeMethod(orders, "ship", id);
        assertThatThrownBy(() -> ship.accept(18L)).hasMessage("no open order 18");
        try (Lease busy = client.lock("order:17").acquire()) {
            assertThatThrownBy(() -> ship.accept(17L)).isInstanceOf(BusyException.class);
            assertThat(busy.isValid()).isTrue();
        }
        ship.accept(17L);
        assertThat(jdbc.queryForObject("SELECT state FROM orders", String.class)).isEqualTo("shipped");
    }

    private static void checkPrices(Object prices) {
        Mono<String> refreshed = ReflectionTestUtils.invokeMethod(prices, "refresh", "tea", Mono.just(450L));
        assertThat(refreshed.block(Await.TIMEOUT)).startsWith("tea costs 450, with token ");
    }

    @Test
    void theGuideTheStarterAndTheCoreHaveOneVersion() throws Exception {
        String version = blocks(GUIDE, "xml").get(0).replaceAll("(?s).*<version>(.*)</version>.*", "$1");
        assertThat(blocks("docs/guide/java.md", "xml").get(0)).contains("<version>" + version + "</version>");
        assertThat(Files.readString(Environment.root().resolve("bindings/spring-boot/pom.xml")))
                .contains("starter</artifactId>\n  <version>" + version + "</version>");
    }
}
