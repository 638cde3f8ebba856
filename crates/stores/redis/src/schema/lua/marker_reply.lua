return bounded({now, existing})
