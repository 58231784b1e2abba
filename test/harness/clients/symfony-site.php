<?php

// A Symfony application with the pages /, /template, /log-in and /log-out. Each page shows the user's name, or "anonymous".
// A test copies this file into a project that has vendor/autoload.php, config/packages and KaskOutageListener.php.

declare(strict_types=1);

use Symfony\Bundle\FrameworkBundle\FrameworkBundle;
use Symfony\Bundle\FrameworkBundle\Kernel\MicroKernelTrait;
use Symfony\Component\DependencyInjection\Loader\Configurator\ContainerConfigurator;
use Symfony\Component\HttpFoundation\Request;
use Symfony\Component\HttpFoundation\Response;
use Symfony\Component\HttpKernel\Kernel;
use Symfony\Component\Routing\Loader\Configurator\RoutingConfigurator;

require 'Symfony/Bundle/FrameworkBundle/autoload.php';
require 'Symfony/Component/Yaml/autoload.php';
require __DIR__ . '/vendor/autoload.php';
require __DIR__ . '/KaskOutageListener.php';

final class Site extends Kernel
{
    use MicroKernelTrait;

    public function registerBundles(): iterable
    {
        yield new FrameworkBundle();
    }

    public function page(Request $request, string $action): Response
    {
        $session = $request->getSession();
        // Without a started session, invalidate() deletes nothing in any store.
        try {
            $session->start();
        } catch (Throwable $error) {
            // Twig wraps an exception in this way.
            throw $action === 'template' ? new Exception('The template failed', previous: $error) : $error;
        }
        match ($action) {
            'log-in' => [$session->set('user', 'Ada'), $session->migrate(true)],
            'log-out' => $session->invalidate(),
            '', 'template' => null,
        };
        return new Response($session->get('user', 'anonymous'));
    }

    protected function configureContainer(ContainerConfigurator $container): void
    {
        // The settings of a new project.
        $session = ['handler_id' => null, 'storage_factory_id' => 'session.storage.factory.native'];
        $container->extension('framework', ['secret' => 'a secret', 'session' => $session]);
        $container->services()->set(App\KaskOutageListener::class)->autoconfigure();
        $container->import('config/packages/*.yaml');
    }

    protected function configureRoutes(RoutingConfigurator $routes): void
    {
        $routes->add('page', '/{action}')->controller('kernel::page')->defaults(['action' => '']);
    }
}

(new Site('prod', false))->handle(Request::createFromGlobals())->send();
