package io.leasehold.spring;

import com.zaxxer.hikari.HikariDataSource;
import java.sql.SQLException;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.sql.DataSource;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.jdbc.datasource.AbstractDriverBasedDataSource;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.util.ClassUtils;

/** Reads the settings from the {@code DataSource} bean, which has those of properties, connection details and code. */
final class DataSourceSettings {
    private static final Pattern DRIVER = Pattern.compile("jdbc:([\\w-]+):.*", Pattern.DOTALL);

    private DataSourceSettings() {
    }

    static StoreSettings read(BeanFactory beans) {
        DataSource source = beans.getBeanProvider(DataSource.class).getIfUnique();
        if (source == null) {
            throw refusal("the application has no DataSource, or several and none is primary");
        }
        try {
            if (source.isWrapperFor(AbstractRoutingDataSource.class)) {
                throw refusal("the DataSource chooses among several databases");
            }
            if (ClassUtils.isPresent("com.zaxxer.hikari.HikariDataSource", DataSourceSettings.class.getClassLoader())
                    && source.isWrapperFor(HikariDataSource.class)) {
                return ofPool(source.unwrap(HikariDataSource.class));
            }
            if (source.isWrapperFor(AbstractDriverBasedDataSource.class)) {
                AbstractDriverBasedDataSource plain = source.unwrap(AbstractDriverBasedDataSource.class);
                return of(plain.getUrl(), options(plain.getConnectionProperties(), plain.getUsername(),
                        plain.getPassword()), plain.getSchema(), plain.getCatalog());
            }
        } catch (SQLException error) {
            throw refusal("the DataSource does not tell what it wraps");
        }
        throw refusal("the settings of a " + source.getClass().getName() + " cannot be read, as HikariCP's can");
    }

    private static StoreSettings ofPool(HikariDataSource pool) {
        if (pool.getDataSource() != null || pool.getDataSourceClassName() != null) {
            throw refusal("the pool gets its connections from another DataSource, not from a URL");
        }
        StoreSettings settings = of(pool.getJdbcUrl(),
                options(pool.getDataSourceProperties(), pool.getUsername(), pool.getPassword()),
                pool.getSchema(), pool.getCatalog());
        if (settings.password != null && settings.password.equals(pool.getPassword())) {
            settings.currentPassword = pool::getPassword;
        }
        return settings;
    }

    private static Map<String, String> options(Properties driverProperties, String user, String password) {
        Map<String, String> options = new TreeMap<>();
        if (driverProperties != null) {
            driverProperties.forEach((name, value) -> options.put(name.toString(), value.toString()));
        }
        options.putIfAbsent("user", user);
        options.putIfAbsent("password", password);
        return options;
    }

    private static StoreSettings of(String url, Map<String, String> options, String schema, String catalog) {
        Matcher matcher = DRIVER.matcher(url == null ? "" : url.strip());
        String driver = matcher.matches() ? matcher.group(1) : "unknown";
        if (!driver.matches("postgresql|mysql|mariadb")) {
            throw refusal("the DataSource's driver is " + driver + ", and locks need a PostgreSQL, MySQL or MariaDB"
                    + " server that all nodes share");
        }
        StoreSettings settings = new StoreSettings(matcher.group());
        // As in the drivers, the URL wins.
        options.keySet().removeIf(name -> url.contains("?" + name + "=") || url.contains("&" + name + "="));
        settings.login(options.remove("user"), options.remove("password"));
        // The store's parser refuses an option that it cannot honour.
        options.forEach(settings::addOption);
        if (driver.equals("postgresql") && schema != null) {
            settings.addOption("schema", schema);
        } else if (!driver.equals("postgresql") && (schema != null || catalog != null)) {
            throw refusal("the DataSource selects its database outside its URL");
        }
        return settings;
    }

    private static IllegalStateException refusal(String reason) {
        return StoreSettings.refusal("datasource", reason);
    }
}
