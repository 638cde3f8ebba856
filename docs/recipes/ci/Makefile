# Only one `make` loads the fixtures at a time, across all checkouts and jobs.
# Without the two `fail` options, make could go on after a paused or half-finished load.
.PHONY: fixtures load
fixtures:
	leasehold run db:fixtures --wait forever --paused fail --store-down fail --on-interrupt fail -- $(MAKE) load

load:
	./load-fixtures.sh
