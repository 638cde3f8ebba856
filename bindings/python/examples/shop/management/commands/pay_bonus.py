"""A Django management command that refuses to run twice at the same time. Add `shop` to INSTALLED_APPS.

python manage.py pay_bonus 17 42
"""

from typing import Any

from django.core.management.base import BaseCommand, CommandError, CommandParser

import leasehold
import ledger

EX_TEMPFAIL = 75  # `os` has it only on Unix.


class Command(BaseCommand):
    """Exits with 75 if another run holds the lock, as `leasehold run` does."""

    help = "Pays a bonus into each account."

    def add_arguments(self, parser: CommandParser) -> None:
        """Declares the accounts."""
        parser.add_argument("accounts", nargs="+", type=int)

    def handle(self, *args: Any, **options: Any) -> None:
        """Pays the bonuses."""
        try:
            with leasehold.connect() as locks, locks.lock("pay-bonus", wait=0) as lease:
                for account in options["accounts"]:
                    lease.check()  # Stops a long run if the lease was lost.
                    ledger.deposit(account, 10)
        except leasehold.Busy as error:
            raise CommandError(error, returncode=EX_TEMPFAIL) from error
        self.stdout.write(self.style.SUCCESS("paid"))
