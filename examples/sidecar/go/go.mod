module reviews

go 1.22
