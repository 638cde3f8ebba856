package applications;

import applications.Values.PlannedFailure;
import java.util.concurrent.Callable;
import javax.sql.DataSource;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.support.JdbcTransactionManager;

/** A Spring application with a {@link JdbcTemplate}. */
class TemplateCaller extends SpringCaller {
    private final JdbcTemplate jdbc;

    static class Beans {
        @Bean
        JdbcTemplate jdbcTemplate(DataSource source) {
            return new JdbcTemplate(source);
        }

        @Bean
        JdbcTransactionManager transactionManager(DataSource source) {
            return new JdbcTransactionManager(source);
        }
    }

    TemplateCaller(Request request, ApplicationContext context) {
        super(request, context);
        jdbc = context.getBean(JdbcTemplate.class);
    }

    @Override
    void update(String sql, Object... parameters) {
        jdbc.update(sql, parameters);
    }

    @Override
    int query(String sql, Object... parameters) {
        return jdbc.queryForObject(sql, Integer.class, parameters);
    }

    @Override
    Object savepoint(Callable<Object> body) throws Exception {
        try {
            return services.nestedTransaction(body);
        } catch (PlannedFailure planned) {
            return null;
        }
    }
}
