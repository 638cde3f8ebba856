"""A Django app with the tables that `db` needs. Add ``"leasehold.django"`` to ``INSTALLED_APPS``, and migrate."""

import django

if django.VERSION < (3, 2):
    raise ImportError(f"leasehold.django needs Django 3.2 or later, not {django.get_version()}: upgrade Django")
