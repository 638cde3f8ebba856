package applications;

import javax.sql.DataSource;
import org.apache.ibatis.annotations.Insert;
import org.apache.ibatis.annotations.Select;
import org.apache.ibatis.annotations.Update;
import org.apache.ibatis.session.ExecutorType;
import org.apache.ibatis.session.SqlSessionFactory;
import org.mybatis.spring.SqlSessionFactoryBean;
import org.mybatis.spring.SqlSessionTemplate;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;

/** A Spring application that books and debits with MyBatis. */
final class MyBatisCaller extends TemplateCaller {
    private final Ledger ledger;

    interface Ledger {
        @Select("SELECT balance FROM accounts WHERE name = #{account}")
        int balance(String account);

        @Update("UPDATE accounts SET balance = #{balance} WHERE name = #{account}")
        void setBalance(String account, int balance);

        @Insert("INSERT INTO bookings VALUES (#{receipt}, #{payment})")
        void book(String receipt, String payment);
    }

    static class Beans extends TemplateCaller.Beans {
        @Bean
        SqlSessionFactory sqlSessionFactory(DataSource source) throws Exception {
            SqlSessionFactoryBean builder = new SqlSessionFactoryBean();
            builder.setDataSource(source);
            SqlSessionFactory factory = builder.getObject();
            factory.getConfiguration().addMapper(Ledger.class);
            return factory;
        }
    }

    MyBatisCaller(Request request, ApplicationContext context) {
        super(request, context);
        String executor = request.option("executor");
        ExecutorType type = executor.isEmpty() ? ExecutorType.SIMPLE : ExecutorType.valueOf(executor);
        ledger = new SqlSessionTemplate(context.getBean(SqlSessionFactory.class), type).getMapper(Ledger.class);
    }

    @Override
    void book(String receipt, String payment, boolean flush) {
        ledger.book(receipt, payment);
    }

    @Override
    void debit(String account, boolean flush) throws InterruptedException {
        int balance = ledger.balance(account);
        Thread.sleep(1);
        ledger.setBalance(account, balance - 1);
    }

    @Override
    void lookUp(String account) {
        ledger.balance(account);
    }
}
