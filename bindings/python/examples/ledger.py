"""The work that the examples protect: balances in files. Two deposits that overlap lose one of the amounts."""

import time
from pathlib import Path


def deposit(account: int, amount: int) -> int:
    """Adds to the balance, and returns the new one."""
    file = Path(f"account-{account}.txt")
    balance = amount + (int(file.read_text()) if file.exists() else 0)
    time.sleep(0.02)
    file.write_text(str(balance))
    return balance
