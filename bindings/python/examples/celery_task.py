"""A Celery task that runs for one account at a time, across all workers.

export CELERY_BROKER_URL=redis://localhost
celery --app celery_task worker
celery --app celery_task call celery_task.deposit --args '[17, 100]'
"""

from celery import Celery

import leasehold
import ledger

app = Celery("shop")
locks = leasehold.connect()  # Each prefork worker inherits it, and becomes a holder of its own.


# Both errors come before the deposit, so a retry is safe. By default, Celery would give up after three.
@app.task(autoretry_for=(leasehold.Busy, leasehold.StoreError), retry_backoff=True, max_retries=None)
def deposit(account: int, amount: int) -> int:
    """Deposits the amount. If the account stays busy, the task goes back to the queue and frees its worker."""
    with locks.lock(f"account:{account}", wait="10s"):
        return ledger.deposit(account, amount)
