GRANT SELECT, INSERT, UPDATE, DELETE ON {t}name TO '{user}'@'%';
GRANT SELECT, INSERT, UPDATE, DELETE ON {t}claim TO '{user}'@'%';
GRANT SELECT, INSERT, UPDATE, DELETE ON {t}ended TO '{user}'@'%';
GRANT SELECT, INSERT, UPDATE, DELETE ON {t}mark TO '{user}'@'%';
GRANT SELECT, INSERT, UPDATE, DELETE ON {t}record TO '{user}'@'%';
GRANT SELECT, UPDATE ON {t}layout TO '{user}'@'%';
GRANT SELECT ON {t}locks TO '{user}'@'%';
